package phalanx.kafka;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertIterableEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.function.BooleanSupplier;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.TopicAuthorizationException;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.config.TopicBuilder;
import org.springframework.kafka.core.KafkaAdmin;
import org.springframework.kafka.core.KafkaTemplate;
import phalanx.harness.Cluster;
import phalanx.harness.Ledger;
import phalanx.harness.Workload;

/** Spring Boot with Spring for Apache Kafka, and the plain client, under access rules. */
class SpringTest {
    @RegisterExtension
    static final Cluster CLUSTER = new Cluster("kafka", 1, Brokers.NO_REBALANCE_DELAY).secured();

    /** Records that must pass before a kill, and again after it. */
    static final int PROGRESS = 30;
    static final Ledger<String> LEDGER = new Ledger<>();

    @EnableAutoConfiguration
    static class Application {
        @Bean
        NewTopic orders() {
            return TopicBuilder.name("orders").partitions(1).build();
        }

        @KafkaListener(topics = "orders", groupId = "billing")
        void process(String value) {
            LEDGER.received.add(value);
        }
    }

    static Cluster.User user;
    @AutoClose
    static ConfigurableApplicationContext spring;
    static KafkaTemplate<String, String> template;

    @BeforeAll
    @SuppressWarnings("unchecked")
    static void start() {
        user = CLUSTER.createUser("shop",
            "send,browse,manage", "orders~*",
            "send,manage", "returns~*",
            "receive", "~kafka.group.billing");
        // Spring would make Log4j write to standard output, which the tests of the tools read.
        System.setProperty("org.springframework.boot.logging.LoggingSystem", "none");
        spring = SpringApplication.run(Application.class,
            "--brokers.servers=" + String.join(",", CLUSTER.addresses()),
            "--brokers.key-id=" + user.keyId(),
            "--brokers.secret=" + user.keySecret());
        template = spring.getBean(KafkaTemplate.class);
    }

    @Test
    void aListenerGetsEachRecordInOrderWhileLeaderAndCoordinatorAreKilled() throws Exception {
        try (var admin = Admin.create(spring.getBean(KafkaAdmin.class).getConfigurationProperties());
            var sender = new Workload(SpringTest::send)) {
            LEDGER.waitForProgress(sender, PROGRESS);
            outlast(sender, Integer.parseInt(CLUSTER.ask("leader_node", "topic", "info", "orders~0")));
            LEDGER.waitForProgress(sender, PROGRESS);
            outlast(sender, Brokers.coordinator(admin));
            sender.finish();
        }
        LEDGER.assertNothingLost();
        assertIterableEquals(LEDGER.confirmed, LEDGER.received.stream().distinct().toList());
    }

    @Test
    void thePlainClientWritesOnlyTheTopicsOfItsUser() throws Exception {
        var servers = CLUSTER.address(1);
        var keyId = user.keyId();
        var secret = user.keySecret();
        var module = "org.apache.kafka.common.security.scram.ScramLoginModule";
        Map<String, Object> config = Map.of(
            "bootstrap.servers", servers,
            "security.protocol", "SASL_PLAINTEXT",
            "sasl.mechanism", "SCRAM-SHA-512",
            "sasl.jaas.config", "%s required username='%s' password='%s';".formatted(module, keyId, secret));
        var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        try (producer) {
            assertEquals(0, producer.send(new ProducerRecord<>("returns", "one rocket")).get().offset());
            var denied = producer.send(new ProducerRecord<>("salaries", "more"));
            var failure = assertThrows(ExecutionException.class, denied::get);
            assertInstanceOf(TopicAuthorizationException.class, failure.getCause());
        }
    }

    static void send(BooleanSupplier isStopping) throws Exception {
        for (int number = 0; !isStopping.getAsBoolean(); number++) {
            var value = Integer.toString(number);
            template.send("orders", value).get();
            LEDGER.confirmed.add(value);
            Thread.sleep(20);
        }
    }

    static void outlast(Workload sender, int node) throws Exception {
        CLUSTER.kill(node);
        LEDGER.waitForProgress(sender, PROGRESS);
        CLUSTER.restart(node);
    }
}
