<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>

  <parent>
    <groupId>org.springframework.boot</groupId>
    <artifactId>spring-boot-starter-parent</artifactId>
    <version>4.2.0</version>
    <relativePath/>
  </parent>
  <groupId>example</groupId>
  <artifactId>transfer</artifactId>
  <version>1</version>

  <properties>
    <gavel.version>0.9.0</gavel.version>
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
      <artifactId>gavel-spring-boot-starter</artifactId>
      <version>${gavel.version}</version>
    </dependency>
  </dependencies>

  <build>
    <plugins>
      <plugin>
        <groupId>org.springframework.boot</groupId>
        <artifactId>spring-boot-maven-plugin</artifactId>
      </plugin>
    </plugins>
  </build>
</project>
