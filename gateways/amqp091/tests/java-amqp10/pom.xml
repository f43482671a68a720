<?xml version="1.0" encoding="UTF-8"?>
<!-- RabbitMQ's Java client for AMQP 1.0 uses three real nodes. Run it with testing/harness/test. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>phalanx</groupId>
    <artifactId>harness</artifactId>
    <version>0</version>
    <relativePath>../../../../testing/harness/java</relativePath>
  </parent>
  <artifactId>gateway-rabbitmq-amqp10</artifactId>

  <dependencies>
    <dependency>
      <groupId>com.rabbitmq.client</groupId>
      <artifactId>amqp-client</artifactId>
      <version>1.7.0</version>
      <scope>test</scope>
    </dependency>
    <dependency>
      <groupId>org.springframework.amqp</groupId>
      <artifactId>spring-rabbitmq-client</artifactId>
      <version>4.2.1</version>
      <scope>test</scope>
    </dependency>
    <!-- The client's classes have these annotations, and javac warns if they are missing. -->
    <dependency>
      <groupId>com.github.spotbugs</groupId>
      <artifactId>spotbugs-annotations</artifactId>
      <version>4.10.5</version>
      <scope>test</scope>
    </dependency>
  </dependencies>
</project>
