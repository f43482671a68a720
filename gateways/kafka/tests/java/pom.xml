<?xml version="1.0" encoding="UTF-8"?>
<!-- Kafka's Java client, Kafka Streams and Spring use three real nodes. Run it with testing/harness/test. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>phalanx</groupId>
    <artifactId>harness</artifactId>
    <version>0</version>
    <relativePath>../../../../testing/harness/java</relativePath>
  </parent>
  <artifactId>gateway-kafka</artifactId>

  <properties>
    <kafka.version>4.4.0</kafka.version>
    <!-- The tools bring Log4j, whose annotation processor makes javac warn. -->
    <maven.compiler.proc>none</maven.compiler.proc>
  </properties>

  <dependencies>
    <dependency>
      <groupId>org.apache.kafka</groupId>
      <artifactId>kafka-clients</artifactId>
      <version>${kafka.version}</version>
      <scope>test</scope>
    </dependency>
    <dependency>
      <groupId>org.apache.kafka</groupId>
      <artifactId>kafka-streams</artifactId>
      <version>${kafka.version}</version>
      <scope>test</scope>
    </dependency>
    <dependency>
      <groupId>org.apache.kafka</groupId>
      <artifactId>kafka-tools</artifactId>
      <version>${kafka.version}</version>
      <scope>test</scope>
    </dependency>
    <dependency>
      <groupId>org.springframework.boot</groupId>
      <artifactId>spring-boot-autoconfigure</artifactId>
      <version>4.2.1</version>
      <scope>test</scope>
    </dependency>
    <dependency>
      <groupId>org.springframework.boot</groupId>
      <artifactId>spring-boot-kafka</artifactId>
      <version>4.2.1</version>
      <scope>test</scope>
    </dependency>
  </dependencies>

  <profiles>
    <!-- Tools, share consumers and Spring depend on the release, so -Dkafka.version leaves their tests out. -->
    <profile>
      <id>other-release</id>
      <activation>
        <property>
          <name>kafka.version</name>
        </property>
      </activation>
      <build>
        <plugins>
          <plugin>
            <artifactId>maven-compiler-plugin</artifactId>
            <configuration>
              <testExcludes>
                <testExclude>**/*Tool*.java</testExclude>
                <testExclude>**/ShareGroup*.java</testExclude>
                <testExclude>**/Spring*.java</testExclude>
              </testExcludes>
            </configuration>
          </plugin>
        </plugins>
      </build>
    </profile>
  </profiles>
</project>
