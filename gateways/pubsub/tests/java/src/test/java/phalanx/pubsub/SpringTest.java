package phalanx.pubsub;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.google.api.gax.core.CredentialsProvider;
import com.google.api.gax.core.NoCredentialsProvider;
import com.google.api.gax.grpc.InstantiatingGrpcChannelProvider;
import com.google.api.gax.rpc.PermissionDeniedException;
import com.google.api.gax.rpc.TransportChannelProvider;
import com.google.cloud.spring.autoconfigure.core.GcpContextAutoConfiguration;
import com.google.cloud.spring.autoconfigure.pubsub.GcpPubSubAutoConfiguration;
import com.google.cloud.spring.autoconfigure.pubsub.GcpPubSubEmulatorAutoConfiguration;
import com.google.cloud.spring.pubsub.PubSubAdmin;
import com.google.cloud.spring.pubsub.core.PubSubTemplate;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import phalanx.harness.Cluster;
import phalanx.harness.Ledger;
import phalanx.harness.Workload;

/** Applications with Spring Cloud GCP, configured as the manual shows. */
class SpringTest {
    @RegisterExtension
    static final Cluster OPEN = new Cluster("pubsub", 1);
    @RegisterExtension
    static final Cluster SECURED = new Cluster("pubsub", 1).tls();

    /** So many messages pass before and after the kill. */
    static final int STAGE_MESSAGES = 40;

    /** Leaves out the starter's parts for other services of Google. */
    @ImportAutoConfiguration({
        GcpContextAutoConfiguration.class,
        GcpPubSubAutoConfiguration.class,
        GcpPubSubEmulatorAutoConfiguration.class,
    })
    static class Application {
    }

    static class Local {
        @Bean
        CredentialsProvider credentials() {
            return NoCredentialsProvider.create();
        }
    }

    static class Secured {
        @Bean({"publisherTransportChannelProvider", "subscriberTransportChannelProvider"})
        TransportChannelProvider channels(@Value("${ENDPOINT}") String endpoint) {
            return InstantiatingGrpcChannelProvider.newBuilder()
                .setEndpoint(endpoint)
                .setMaxInboundMessageSize(20 << 20)
                .setMaxInboundMetadataSize(4 << 20)
                .build();
        }
    }

    @Test
    void withTheEmulatorsPropertyAMessageIsPulledAgainAfterANack() throws Exception {
        try (var context = start(Local.class, "--spring.config.location=classpath:local.properties",
                "--PUBSUB_EMULATOR_HOST=" + OPEN.address(1))) {
            var template = context.getBean(PubSubTemplate.class);
            var id = template.publish("orders", "three anvils", Map.of("shop", "acme")).get();
            template.nack(template.pull("billing", 1, false)).get();
            var message = template.pullAndAck("billing", 1, false).getFirst();
            assertEquals(id, message.getMessageId());
            assertEquals(Map.of("shop", "acme"), message.getAttributesMap());
        }
    }

    @Test
    void underAccessRulesNothingIsLostWhenTheLeadingNodeOfTheClientsIsKilled(@TempDir Path folder)
            throws Exception {
        SECURED.authority().trustByDefault();
        SECURED.createUser("shop", "manage,send", "orders", "manage,receive", "/billing");
        // All queues share the one shard, and so its leader.
        SECURED.run("queue", "create", "probe");
        int leader = SECURED.leader("probe");
        var endpoint = SECURED.startBalancer(List.of(leader, leader % 3 + 1));
        var key = SECURED.ask("", "access", "key", "user:shop", "--google", endpoint);
        var keyFile = Files.writeString(folder.resolve("shop.json"), key);

        try (var context = start(Secured.class, "--spring.config.location=classpath:secured.properties",
                "--KEY_FILE=" + keyFile, "--ENDPOINT=" + endpoint)) {
            var admin = context.getBean(PubSubAdmin.class);
            assertThrows(PermissionDeniedException.class, () -> admin.createTopic("foreign"));
            var template = context.getBean(PubSubTemplate.class);
            var ledger = new Ledger<String>();
            var subscriber = template.subscribe("billing", message -> {
                ledger.received.add(message.getPubsubMessage().getMessageId());
                message.ack();
            });
            try (var sender = new Workload(isStopping -> {
                while (!isStopping.getAsBoolean()) {
                    ledger.confirmed.add(template.publish("orders", "an anvil").get());
                }
            })) {
                ledger.waitForProgress(sender, STAGE_MESSAGES);
                SECURED.kill(SECURED.balancedNode());
                ledger.waitForProgress(sender, STAGE_MESSAGES);
                sender.finish();
            }
            ledger.assertNothingLost();
            subscriber.stopAsync().awaitTerminated();
        }
    }

    /** Also creates the topic {@code orders} and its subscription {@code billing}. */
    private static ConfigurableApplicationContext start(Class<?> beans, String... arguments) {
        var context = new SpringApplication(Application.class, beans).run(arguments);
        var admin = context.getBean(PubSubAdmin.class);
        assertNull(admin.getTopic("orders"));
        admin.createTopic("orders");
        admin.createSubscription("billing", "orders");
        return context;
    }
}
