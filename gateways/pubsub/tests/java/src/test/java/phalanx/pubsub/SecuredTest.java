package phalanx.pubsub;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static phalanx.harness.Waiting.waitUntil;

import com.google.api.core.ApiFuture;
import com.google.api.core.ApiFutures;
import com.google.api.gax.core.FixedCredentialsProvider;
import com.google.api.gax.rpc.NotFoundException;
import com.google.api.gax.rpc.PermissionDeniedException;
import com.google.api.gax.rpc.UnauthenticatedException;
import com.google.auth.oauth2.ServiceAccountCredentials;
import com.google.cloud.pubsub.v1.AckResponse;
import com.google.cloud.pubsub.v1.Subscriber;
import com.google.cloud.pubsub.v1.TopicAdminClient;
import com.google.cloud.pubsub.v1.TopicAdminSettings;
import com.google.protobuf.ByteString;
import com.google.protobuf.FieldMask;
import com.google.pubsub.v1.PubsubMessage;
import com.google.pubsub.v1.Subscription;
import java.io.ByteArrayInputStream;
import java.io.InputStream;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.function.BooleanSupplier;
import java.util.stream.Collectors;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import phalanx.harness.Cluster;
import phalanx.harness.Ledger;
import phalanx.harness.Workload;

/** Google's client with TLS, key files and access rules. */
class SecuredTest {
    @RegisterExtension
    static final Cluster CLUSTER = new Cluster("pubsub", 1).tls();

    static final int KEYS = 4;
    /** So many messages pass before and after each kill. */
    static final int STAGE_MESSAGES = 40;
    static final long PAUSE_MS = 100;

    static Clients deployer;

    @RegisterExtension
    final Running running = new Running();

    /** A retried publish is another message with the same number, as in Pub/Sub. */
    record Numbered(String id, int number) {
        Numbered(PubsubMessage message) {
            this(message.getMessageId(), Integer.parseInt(message.getData().toStringUtf8()));
        }
    }

    @BeforeAll
    static void logIn() throws Exception {
        CLUSTER.authority().trustByDefault();
        CLUSTER.createUser("deploy", "manage", "*");
        deployer = connect("deploy", CLUSTER.address(1));
    }

    @Test
    void whileNodesAreKilledNothingIsLostReorderedOrAcknowledgedTwice() throws Exception {
        var ordered = deployer.create("ordered", Subscription.newBuilder().setEnableMessageOrdering(true));
        var once = deployer.create("once", Subscription.newBuilder().setEnableExactlyOnceDelivery(true));
        CLUSTER.createUser("shop", "send", "o*", "receive", "/o*");
        // The leader comes last, so that the first kill leaves the clients' connections open.
        int leader = CLUSTER.leader("/ordered");
        var balancer = CLUSTER.startBalancer(List.of(leader % 3 + 1, (leader + 1) % 3 + 1, leader));
        var shop = connect("shop", balancer);

        var deliveries = new Ledger<Numbered>();
        startWithShortLeases(shop.subscriber(ordered.getName(), (message, reply) -> {
            deliveries.received.add(new Numbered(message));
            reply.ack();
        }));
        // Here a message counts as received when its ack has succeeded.
        var acks = new Ledger<Numbered>();
        startWithShortLeases(shop.subscriber(once.getName(), (message, reply) -> ApiFutures.transform(
            reply.ack(),
            response -> response == AckResponse.SUCCESSFUL && acks.received.add(new Numbered(message)),
            Runnable::run)));

        try (var first = new Workload(isStopping -> publish(shop, ordered, deliveries, isStopping));
                var second = new Workload(isStopping -> publish(shop, once, acks, isStopping))) {
            for (boolean killsLeader : List.of(true, false)) {
                deliveries.waitForProgress(first, STAGE_MESSAGES);
                acks.waitForProgress(second, STAGE_MESSAGES);
                int victim = killsLeader ? CLUSTER.leader("/ordered") : CLUSTER.balancedNode();
                CLUSTER.kill(victim);
                try {
                    deliveries.waitForProgress(first, STAGE_MESSAGES);
                    acks.waitForProgress(second, STAGE_MESSAGES);
                } finally {
                    CLUSTER.restart(victim);
                }
            }
            first.finish();
            second.finish();
        }
        deliveries.assertNothingLost();
        acks.assertNothingLost();
        var numbers = deliveries.received.stream().map(Numbered::number).distinct();
        for (var ofKey : numbers.collect(Collectors.groupingBy(number -> number % KEYS)).values()) {
            assertEquals(ofKey.stream().sorted().toList(), ofKey);
        }
        var acked = List.copyOf(acks.received);
        assertEquals(acked.stream().distinct().toList(), acked);
    }

    @Test
    void whatNoRuleAllowsIsDeniedAndARevokedKeyEndsItsSubscriber() throws Exception {
        var subscription = deployer.create("news", Subscription.newBuilder());
        CLUSTER.createUser("reader", "send", "news", "receive", "/news");
        var reader = connect("reader", CLUSTER.address(2));
        try (var topics = reader.topics()) {
            assertThrows(PermissionDeniedException.class, () -> topics.deleteTopic(subscription.getTopic()));
            topics.publish(subscription.getTopic(), List.of(message(0)));
        }
        var acked = new CountDownLatch(1);
        var subscriber = reader.subscriber(subscription.getName(),
            (_, reply) -> reply.ack().addListener(acked::countDown, Runnable::run)).build();
        subscriber.startAsync();
        waitUntil("the message is acknowledged", () -> acked.getCount() == 0);

        CLUSTER.run("access", "revoke-keys", "user:reader");
        waitUntil("the subscriber has failed", () -> subscriber.state() == Subscriber.State.FAILED);
        assertInstanceOf(UnauthenticatedException.class, subscriber.failureCause());
    }

    @Test
    void overRestTheClientGetsItsTokenFromTheGatewayAndChangesATopic() throws Exception {
        var endpoint = CLUSTER.address(3);
        // With a scope, the client exchanges its signature at the file's `token_uri`.
        var credentials = ServiceAccountCredentials.fromStream(keyFile("deploy", endpoint));
        var settings = TopicAdminSettings.newHttpJsonBuilder()
            .setEndpoint(endpoint)
            .setCredentialsProvider(FixedCredentialsProvider.create(credentials.createScoped("any")));
        try (var topics = TopicAdminClient.create(settings.build())) {
            var name = "projects/default/topics/rest";
            var labelled = topics.createTopic(name).toBuilder().putLabels("team", "shop").build();
            topics.updateTopic(labelled, FieldMask.newBuilder().addPaths("labels").build());
            assertEquals(labelled, topics.getTopic(name));
            topics.deleteTopic(name);
            assertThrows(NotFoundException.class, () -> topics.getTopic(name));
        }
    }

    /** What a killed node has not handed over returns after its lease, which is a minute by default. */
    private void startWithShortLeases(Subscriber.Builder subscriber) {
        running.start(subscriber.setMaxDurationPerAckExtensionDuration(Duration.ofSeconds(10)));
    }

    private static void publish(
            Clients clients, Subscription subscription, Ledger<Numbered> ledger, BooleanSupplier isStopping)
            throws Exception {
        var publisher = clients.publisher(subscription.getTopic());
        int confirmedCount = 0;
        while (!isStopping.getAsBoolean()) {
            var ids = new ArrayList<ApiFuture<String>>();
            while (ids.size() < 2 * KEYS) {
                ids.add(publisher.publish(message(confirmedCount + ids.size())));
            }
            for (var id : ids) {
                ledger.confirmed.add(new Numbered(id.get(), confirmedCount++));
            }
            Thread.sleep(PAUSE_MS);
        }
        publisher.shutdown();
    }

    private static PubsubMessage message(int number) {
        var data = ByteString.copyFromUtf8(String.valueOf(number));
        return PubsubMessage.newBuilder().setData(data).setOrderingKey("key " + number % KEYS).build();
    }

    private static Clients connect(String user, String endpoint) throws Exception {
        return Clients.withKeyFile(endpoint, keyFile(user, endpoint));
    }

    private static InputStream keyFile(String user, String endpoint) {
        var json = CLUSTER.ask("", "access", "key", "user:" + user, "--google", endpoint);
        return new ByteArrayInputStream(json.getBytes(UTF_8));
    }
}
