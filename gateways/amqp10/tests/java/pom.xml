<?xml version="1.0" encoding="UTF-8"?>
<!-- Qpid JMS and Spring JMS use three real nodes. Run it with testing/harness/test. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>phalanx</groupId>
    <artifactId>harness</artifactId>
    <version>0</version>
    <relativePath>../../../../testing/harness/java</relativePath>
  </parent>
  <artifactId>gateway-amqp10</artifactId>

  <dependencies>
    <dependency>
      <groupId>org.apache.qpid</groupId>
      <artifactId>qpid-jms-client</artifactId>
      <version>2.11.0</version>
      <scope>test</scope>
    </dependency>
    <dependency>
      <groupId>org.springframework</groupId>
      <artifactId>spring-jms</artifactId>
      <version>7.1.1</version>
      <scope>test</scope>
    </dependency>
    <dependency>
      <groupId>org.springframework</groupId>
      <artifactId>spring-context</artifactId>
      <version>7.1.1</version>
      <scope>test</scope>
    </dependency>
  </dependencies>
</project>
