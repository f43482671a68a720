<?xml version="1.0" encoding="UTF-8"?>
<!-- Google's client for Java and Spring Cloud GCP use three real nodes. Run it with testing/harness/test. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>phalanx</groupId>
    <artifactId>harness</artifactId>
    <version>0</version>
    <relativePath>../../../../testing/harness/java</relativePath>
  </parent>
  <artifactId>gateway-pubsub</artifactId>

  <dependencies>
    <dependency>
      <groupId>com.google.cloud</groupId>
      <artifactId>google-cloud-pubsub</artifactId>
      <version>1.164.0</version>
      <scope>test</scope>
    </dependency>
    <dependency>
      <groupId>com.google.cloud</groupId>
      <artifactId>spring-cloud-gcp-starter-pubsub</artifactId>
      <version>8.0.2</version>
      <scope>test</scope>
      <exclusions>
        <!-- The harness has a logger. -->
        <exclusion>
          <groupId>org.springframework.boot</groupId>
          <artifactId>spring-boot-starter-logging</artifactId>
        </exclusion>
      </exclusions>
    </dependency>
  </dependencies>

  <build>
    <plugins>
      <plugin>
        <artifactId>maven-surefire-plugin</artifactId>
        <configuration>
          <!-- A client without credentials of its own must fail, and not find the developer's account. -->
          <environmentVariables>
            <GOOGLE_APPLICATION_CREDENTIALS>/dev/null</GOOGLE_APPLICATION_CREDENTIALS>
            <NO_GCE_CHECK>true</NO_GCE_CHECK>
          </environmentVariables>
        </configuration>
      </plugin>
    </plugins>
  </build>
</project>
