package phalanx.rabbitmq10;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.rabbitmq.client.amqp.AmqpException;
import com.rabbitmq.client.amqp.BackOffDelayPolicy;
import com.rabbitmq.client.amqp.Connection;
import com.rabbitmq.client.amqp.Consumer;
import com.rabbitmq.client.amqp.ConsumerBuilder.StreamOffsetSpecification;
import com.rabbitmq.client.amqp.Environment;
import com.rabbitmq.client.amqp.Message;
import com.rabbitmq.client.amqp.Publisher;
import com.rabbitmq.client.amqp.impl.AmqpEnvironmentBuilder;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicLong;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.amqp.core.QueueBuilder;
import org.springframework.amqp.rabbitmq.client.RabbitAmqpAdmin;
import org.springframework.amqp.rabbitmq.client.RabbitAmqpTemplate;
import org.springframework.amqp.rabbitmq.client.listener.RabbitAmqpListenerContainer;
import phalanx.harness.Cluster;
import phalanx.harness.Ledger;
import phalanx.harness.Waiting;
import phalanx.harness.Workload;

/** The client, alone and below Spring, on one cluster with access rules. */
class ClientTest {
    @RegisterExtension
    static final Cluster CLUSTER = new Cluster("amqp", 1,
            "amqp10_direct_reply_to = true", "[gateway.amqp10]", "listen = '{address}'").secured();
    private static final long WAIT_SECONDS = Waiting.TIMEOUT.toSeconds();
    private static final Duration PAUSE = Duration.ofMillis(200);
    private static Cluster.User owner;

    private final Environment environment = new AmqpEnvironmentBuilder().build();
    private Connection connection;

    private record Delivery(Consumer.Context context, Message message) {
    }

    @BeforeAll
    static void createOwner() {
        owner = CLUSTER.createUser("owner", "send,receive,manage", "*");
    }

    @BeforeEach
    void open() {
        connection = connect(owner, CLUSTER.address(1));
    }

    @AfterEach
    void close() {
        environment.close();
    }

    @Test
    void theExampleOfTheManualGetsItsMessage() throws Exception {
        assertEquals("hello", Example.sendAndReceive(uri(owner, CLUSTER.address(1))));
    }

    @Test
    void aUserCanDoOnlyWhatItsRulesAllow() throws Exception {
        connection.management().queue("inbox").declare();
        var limited = connect(CLUSTER.createUser("sender", "send", "inbox"), CLUSTER.address(2));
        send(limited, "inbox", "m");
        assertThrows(AmqpException.AmqpSecurityException.class, () -> consume(limited, "inbox"));
        assertThrows(AmqpException.class, () -> limited.management().queueDelete("inbox"));
        assertEquals(1, connection.management().queueInfo("inbox").messageCount());

        var impostor = new Cluster.User(owner.name(), "wrong", "", "");
        assertThrows(AmqpException.AmqpSecurityException.class, () -> connect(impostor, CLUSTER.address(2)));
    }

    @Test
    void aRequeueIsCountedAndADiscardKeepsLargeAnnotations() throws Exception {
        connection.management().queue("dead").declare();
        connection.management().queue("work").deadLetterExchange("").deadLetterRoutingKey("dead")
                .quorum().queue().declare();
        send(connection, "work", "m");
        var deliveries = consume(connection, "work");
        next(deliveries).context().requeue();
        var again = next(deliveries);
        var stack = "s".repeat(40_000);
        again.context().discard(Map.of("x-stack", stack));

        var letter = next(consume(connection, "dead")).message();
        assertEquals(stack, letter.annotation("x-stack"));
        assertEquals(1L, again.message().annotation("x-delivery-count"));
        assertEquals(0, again.message().deliveryCount());
        assertEquals(1, letter.deliveryCount());
    }

    @Test
    void laterMessagesPassOneWhoseRetryIsDelayed() throws Exception {
        connection.management().queue("retries").quorum().queue()
                .argument("x-delayed-retry-type", "returned").argument("x-delayed-retry-min", 3_600_000)
                .declare();
        for (var body : List.of("first", "second", "third")) {
            send(connection, "retries", body);
        }
        var deliveries = consume(connection, "retries");
        next(deliveries).context().requeue();
        var second = next(deliveries);
        assertEquals("second", text(second.message()));
        second.context().delayedRetry(Duration.ofHours(1), true);
        assertEquals("third", text(next(deliveries).message()));
    }

    @Test
    void aDirectReplyComesFromAnotherNodeAndItsAddressEndsWithTheRequester() throws Exception {
        connection.management().queue("requests").declare();
        connect(owner, CLUSTER.address(2)).responderBuilder().requestQueue("requests")
                .handler((context, request) -> context.message(request.replyTo().getBytes(UTF_8))).build();
        var requester = connection.requesterBuilder().requestTimeout(Waiting.TIMEOUT)
                .requestAddress().queue("requests").requester().build();
        var reply = requester.publish(requester.message()).get(WAIT_SECONDS, SECONDS);

        var queue = text(reply).substring("/queues/".length());
        assertTrue(queue.startsWith("amq.rabbitmq.reply-to."), queue);
        assertEquals(1, connection.management().queueInfo(queue).consumerCount());
        requester.close();
        assertThrows(AmqpException.AmqpEntityDoesNotExistException.class,
                () -> connection.management().queueInfo(queue));
    }

    @Test
    void aReaderOfAStreamGoesOnAtItsOffsetWhenItsNodeIsKilled() throws Exception {
        connection.management().queue("events").stream().maxAge(Duration.ofDays(7)).queue().declare();
        send(connection, "events", "0");
        var wanted = new AtomicLong();
        var seen = new LinkedBlockingQueue<String>();
        connect(owner, CLUSTER.startBalancer(List.of(2, 3))).consumerBuilder().queue("events")
                .subscriptionListener(context -> context.streamOptions().offset(wanted.get()))
                .messageHandler((context, message) -> {
                    long offset = (Long) message.annotation("x-stream-offset");
                    wanted.set(offset + 1);
                    context.accept();
                    seen.add(text(message) + " at " + offset);
                }).build();
        assertEquals("0 at 0", seen.poll(WAIT_SECONDS, SECONDS));
        CLUSTER.kill(2);
        try {
            for (int number = 1; number <= 3; number++) {
                send(connection, "events", String.valueOf(number));
            }
            for (int number = 1; number <= 3; number++) {
                assertEquals(number + " at " + number, seen.poll(WAIT_SECONDS, SECONDS));
            }
        } finally {
            CLUSTER.restart(2);
        }
    }

    @Test
    void aReaderOfAStreamWithAFilterExpressionIsRefused() {
        connection.management().queue("unfiltered").stream().queue().declare();
        var reader = connection.consumerBuilder().queue("unfiltered").messageHandler((_, _) -> { })
                .stream().offset(StreamOffsetSpecification.FIRST).filter().subject("s").stream().builder();
        assertThrows(AmqpException.class, reader::build);
    }

    @Test
    void aConsumerAndAListenerOfSpringLoseNothingWhenTheirNodeAndLeaderIsKilled() throws Exception {
        new RabbitAmqpAdmin(() -> connection).declareQueue(QueueBuilder.durable("spring").quorum().build());
        connection.management().queue("plain").quorum().queue().declare();
        for (var queue : List.of("plain", "spring")) {
            connection.management().binding().sourceExchange("amq.fanout").destinationQueue(queue).bind();
        }
        int leader = CLUSTER.leader("plain");
        var recovering = connect(owner, CLUSTER.startBalancer(List.of(leader, leader % 3 + 1)));
        var plain = new Ledger<String>();
        recovering.consumerBuilder().queue("plain").messageHandler((context, message) -> {
            plain.received.add(text(message));
            context.accept();
        }).build();
        var spring = new Ledger<String>();
        var container = new RabbitAmqpListenerContainer(() -> recovering);
        container.setQueueNames("spring");
        container.setupMessageListener(message -> spring.received.add(new String(message.getBody(), UTF_8)));
        container.afterPropertiesSet();
        container.start();

        var publisher = recovering.publisherBuilder().exchange("amq.fanout").build();
        try (var sender = new Workload(isStopping -> {
            for (int number = 0; !isStopping.getAsBoolean(); number++) {
                publishAndRecord(publisher, String.valueOf(number), List.of(plain, spring));
            }
        })) {
            plain.waitForProgress(sender, 10);
            CLUSTER.kill(leader);
            try {
                plain.waitForProgress(sender, 10);
                sender.finish();
                var template = new RabbitAmqpTemplate(() -> recovering);
                assertTrue(template.convertAndSend("spring", (Object) "last").get(WAIT_SECONDS, SECONDS));
                spring.confirmed.add("last");
                plain.assertNothingLost();
                spring.assertNothingLost();
            } finally {
                CLUSTER.restart(leader);
            }
        } finally {
            container.stop();
        }
    }

    private static void publishAndRecord(Publisher publisher, String body, List<Ledger<String>> ledgers)
            throws InterruptedException {
        try {
            publisher.publish(publisher.message(body.getBytes(UTF_8)), outcome -> {
                if (outcome.status() == Publisher.Status.ACCEPTED) {
                    ledgers.forEach(ledger -> ledger.confirmed.add(body));
                }
            });
        } catch (AmqpException _) {
            // The client takes no message until it has a new connection.
        }
        Thread.sleep(PAUSE);
    }

    private Connection connect(Cluster.User user, String address) {
        return environment.connectionBuilder().uri(uri(user, address))
                .recovery().backOffDelayPolicy(BackOffDelayPolicy.fixed(PAUSE)).connectionBuilder().build();
    }

    private static String uri(Cluster.User user, String address) {
        return "amqp://" + user.name() + ":" + user.password() + "@" + address + "/%2f";
    }

    private static void send(Connection sender, String queue, String body) throws Exception {
        try (var publisher = sender.publisherBuilder().queue(queue).build()) {
            var outcome = new CompletableFuture<Publisher.Context>();
            publisher.publish(publisher.message(body.getBytes(UTF_8)), outcome::complete);
            assertEquals(Publisher.Status.ACCEPTED, outcome.get(WAIT_SECONDS, SECONDS).status());
        }
    }

    /** It gets the next message only when the last one is settled. */
    private static BlockingQueue<Delivery> consume(Connection receiver, String queue) {
        var deliveries = new LinkedBlockingQueue<Delivery>();
        receiver.consumerBuilder().queue(queue).initialCredits(1)
                .messageHandler((context, message) -> deliveries.add(new Delivery(context, message))).build();
        return deliveries;
    }

    private static Delivery next(BlockingQueue<Delivery> deliveries) throws InterruptedException {
        var delivery = deliveries.poll(WAIT_SECONDS, SECONDS);
        assertNotNull(delivery, "no message has come");
        return delivery;
    }

    private static String text(Message message) {
        return new String(message.body(), UTF_8);
    }
}
