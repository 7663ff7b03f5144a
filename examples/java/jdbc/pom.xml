<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>

  <groupId>example</groupId>
  <artifactId>transfer</artifactId>
  <version>1</version>

  <properties>
    <gavel.version>0.9.0</gavel.version>
    <maven.compiler.source>17</maven.compiler.source>
    <maven.compiler.target>17</maven.compiler.target>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
  </properties>

  <!-- The unpacked gavel-maven-VERSION.tar.gz. It is not needed after "mvn -f clients/java install". -->
  <repositories>
    <repository>
      <id>gavel</id>
      <url>${project.baseUri}gavel-maven</url>
    </repository>
  </repositories>

  <dependencies>
    <dependency>
      <groupId>io.github.gavel-tx</groupId>
      <artifactId>gavel-client</artifactId>
      <version>${gavel.version}</version>
    </dependency>
    <dependency>
      <groupId>org.postgresql</groupId>
      <artifactId>postgresql</artifactId>
      <version>42.7.11</version>
    </dependency>
  </dependencies>

  <build>
    <plugins>
      <plugin>
        <artifactId>maven-dependency-plugin</artifactId>
        <version>3.11.0</version>
        <executions>
          <execution>
            <goals>
              <goal>copy-dependencies</goal>
            </goals>
          </execution>
        </executions>
      </plugin>
    </plugins>
  </build>
</project>
