<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>

  <parent>
    <groupId>io.github.gavel-tx</groupId>
    <artifactId>gavel-parent</artifactId>
    <version>0.9.0</version>
  </parent>
  <artifactId>gavel-jta</artifactId>
  <name>gavel for Jakarta Transactions</name>

  <properties>
    <module.name>io.github.gaveltx.jta</module.name>
  </properties>

  <dependencies>
    <dependency>
      <groupId>io.github.gavel-tx</groupId>
      <artifactId>gavel-client</artifactId>
      <version>${project.version}</version>
    </dependency>
    <dependency>
      <groupId>jakarta.transaction</groupId>
      <artifactId>jakarta.transaction-api</artifactId>
    </dependency>
    <dependency>
      <groupId>org.hibernate.orm</groupId>
      <artifactId>hibernate-core</artifactId>
      <optional>true</optional>
    </dependency>
  </dependencies>
</project>
