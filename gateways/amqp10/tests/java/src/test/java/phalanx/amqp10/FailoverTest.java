package phalanx.amqp10;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;

import jakarta.jms.JMSConsumer;
import jakarta.jms.JMSContext;
import jakarta.jms.JMSRuntimeException;
import jakarta.jms.Session;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.BooleanSupplier;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.apache.qpid.jms.JmsConnectionFactory;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import phalanx.harness.Cluster;
import phalanx.harness.Waiting;
import phalanx.harness.Workload;

/**
 * The leader, and then the gateway's node, are killed under a client with a durable subscription.
 *
 * <p>In each round the client publishes the round's number. In a transaction, it then forwards one number
 * from the subscription to two queues. It connects again after an error.
 */
class FailoverTest {
    /** With one shard, everything has the same leader. */
    @RegisterExtension
    static final Cluster CLUSTER = new Cluster("amqp10", 1);

    static final String CLIENT_ID = "jms";
    static final String LEFT = "jms-left";
    static final String RIGHT = "jms-right";
    static final String LAST = "last";
    static final int ROLLBACK_EVERY = 4;
    static final int RECONNECT_DELAY_MS = 250;
    /** The client forwards so many messages before and after each kill. */
    static final int STAGE_MESSAGES = 30;
    /** Published right after the subscriber has lost its node. No round has these numbers. */
    static final List<String> WHILE_AWAY = IntStream.range(-10, 0).mapToObj(Integer::toString).toList();

    /** The body of a forwarded message. */
    record Forward(int round, String number) {
        static Forward parse(String body) {
            var words = body.split(" ");
            return new Forward(Integer.parseInt(words[0]), words[1]);
        }

        String body() {
            return round + " " + number;
        }
    }

    final List<String> published = new CopyOnWriteArrayList<>();
    final List<Forward> forwarded = new CopyOnWriteArrayList<>();
    final List<Forward> aborted = new CopyOnWriteArrayList<>();
    JmsConnectionFactory factory;
    int round;

    @Test
    void nothingConfirmedIsLostAndEachTransactionIsWholeOrAbsent() throws Exception {
        CLUSTER.run("queue", "create", LEFT);
        int leader = CLUSTER.leader(LEFT);
        var leaderLast = Cluster.NODES.stream().sorted(Comparator.comparing(node -> node == leader)).toList();
        factory = new JmsConnectionFactory("amqp://" + CLUSTER.startBalancer(leaderLast));
        try (var client = new Workload(this::workAndReconnect)) {
            client.waitForMore(forwarded, STAGE_MESSAGES);
            int killed = CLUSTER.leader(LEFT);
            CLUSTER.kill(killed);
            client.waitForMore(forwarded, STAGE_MESSAGES);
            CLUSTER.restart(killed);
            CLUSTER.kill(CLUSTER.balancedNode());
            publish(WHILE_AWAY);
            client.waitForMore(forwarded, STAGE_MESSAGES);
            client.finish();
        }
        publish(List.of(LAST));
        try (var context = factory.createContext()) {
            context.setClientID(CLIENT_ID);
            check(readToLast(subscribe(context)), readQueue(context, LEFT), readQueue(context, RIGHT));
        }
    }

    void check(List<String> waiting, List<Forward> left, List<Forward> right) {
        assertEquals(left, right, "half of a transaction");
        var rounds = left.stream().map(Forward::round).toList();
        assertEquals(rounds.stream().distinct().sorted().toList(), rounds, "repeated or out of order");
        assertEquals(List.of(), without(forwarded, left), "confirmed and lost");
        assertFalse(aborted.isEmpty());
        assertEquals(List.of(), aborted.stream().filter(left::contains).toList(), "rolled back and stored");
        var numbers = Stream.concat(waiting.stream(), left.stream().map(Forward::number)).toList();
        assertEquals(List.of(), without(published, numbers), "missed by the subscription");
        assertEquals(List.of(), without(WHILE_AWAY, numbers), "missed while the subscriber was away");
        assertEquals(numbers.stream().distinct().toList(), numbers, "forwarded and not consumed");
    }

    void workAndReconnect(BooleanSupplier isStopping) throws InterruptedException {
        while (!isStopping.getAsBoolean()) {
            try (var context = factory.createContext()) {
                context.setClientID(CLIENT_ID);
                try (var transacted = context.createContext(Session.SESSION_TRANSACTED)) {
                    work(context, transacted, isStopping);
                }
            } catch (JMSRuntimeException error) {
                System.out.println("the client connects again after " + error);
                Thread.sleep(RECONNECT_DELAY_MS);
            }
        }
    }

    void work(JMSContext context, JMSContext transacted, BooleanSupplier isStopping) {
        var subscriber = subscribe(transacted);
        while (!isStopping.getAsBoolean()) {
            round++;
            context.createProducer().send(context.createTopic("jms/own"), "" + round);
            published.add("" + round);
            var forward = new Forward(round, subscriber.receiveBody(String.class));
            transacted.createProducer().send(context.createQueue(LEFT), forward.body());
            transacted.createProducer().send(context.createQueue(RIGHT), forward.body());
            if (round % ROLLBACK_EVERY == 0) {
                aborted.add(forward);
                transacted.rollback();
            } else {
                transacted.commit();
                forwarded.add(forward);
            }
        }
    }

    void publish(List<String> bodies) {
        try (var context = factory.createContext()) {
            bodies.forEach(body -> context.createProducer().send(context.createTopic("jms/other"), body));
        }
    }

    static JMSConsumer subscribe(JMSContext context) {
        return context.createDurableConsumer(context.createTopic("jms/#"), "numbers");
    }

    static List<Forward> readQueue(JMSContext context, String name) {
        var queue = context.createQueue(name);
        context.createProducer().send(queue, LAST);
        return readToLast(context.createConsumer(queue)).stream().map(Forward::parse).toList();
    }

    static List<String> readToLast(JMSConsumer consumer) {
        var bodies = new ArrayList<String>();
        while (true) {
            var body = consumer.receiveBody(String.class, Waiting.TIMEOUT.toMillis());
            assertNotNull(body, () -> "nothing has come after " + bodies);
            if (body.equals(LAST)) {
                return bodies;
            }
            bodies.add(body);
        }
    }

    static <T> List<T> without(List<T> all, List<T> removed) {
        return all.stream().filter(one -> !removed.contains(one)).toList();
    }
}
