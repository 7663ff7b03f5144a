<?xml version="1.0" encoding="UTF-8"?>
<!-- An application that takes the starter from the package. A test builds it outside the checkout. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>

  <parent>
    <groupId>org.springframework.boot</groupId>
    <artifactId>spring-boot-starter-parent</artifactId>
    <version>4.2.0</version>
    <relativePath/>
  </parent>
  <groupId>example</groupId>
  <artifactId>bank</artifactId>
  <version>1</version>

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
</project>
