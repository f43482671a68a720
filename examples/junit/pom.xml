<?xml version="1.0" encoding="UTF-8"?>
<!-- The JUnit example of docs/guide/testing.md. Run it with testing/harness/test. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>phalanx</groupId>
    <artifactId>harness</artifactId>
    <version>0</version>
    <relativePath>../../testing/harness/java</relativePath>
  </parent>
  <artifactId>example-junit</artifactId>

  <dependencies>
    <dependency>
      <groupId>com.rabbitmq</groupId>
      <artifactId>amqp-client</artifactId>
      <version>5.39.0</version>
      <scope>test</scope>
    </dependency>
  </dependencies>
</project>
