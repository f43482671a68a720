package phalanx.amqp10;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;

import jakarta.jms.DeliveryMode;
import jakarta.jms.JMSContext;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.Session;
import jakarta.jms.TransactionRolledBackRuntimeException;
import java.util.List;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import org.apache.qpid.jms.JmsConnectionFactory;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;

/** Acknowledgements, redelivery and transactions. */
class SessionsTest extends JmsScenario {
    @BeforeAll
    static void createQueuesInDifferentShards() {
        CLUSTER.run("queue", "create", "apart-0");
        CLUSTER.run("queue", "create", "apart-1");
        var shard = CLUSTER.ask("shard", "queue", "info", "apart-0");
        assertNotEquals(shard, CLUSTER.ask("shard", "queue", "info", "apart-1"));
    }

    JMSContext transacted() {
        return connect(Session.SESSION_TRANSACTED, "");
    }

    static int deliveryCount(Message message) throws JMSException {
        return message.getIntProperty("JMSXDeliveryCount");
    }

    @Test
    void onlyWhatTheProgramHasSeenCountsAsRedelivered() throws Exception {
        send(queue, "acknowledged", "seen", "prefetched");
        try (var client = connect(Session.CLIENT_ACKNOWLEDGE, "")) {
            var consumer = client.createConsumer(queue);
            expect(consumer, "acknowledged").acknowledge();
            expect(consumer, "seen");
        }
        var consumer = context.createConsumer(queue);
        assertEquals(2, deliveryCount(expect(consumer, "seen")));
        assertEquals(1, deliveryCount(expect(consumer, "prefetched")));
    }

    @Test
    void aConsumerForEachMessageCostsNoDeliveries() throws Exception {
        var bodies = IntStream.range(0, 25).mapToObj(Integer::toString).toArray(String[]::new);
        send(queue, bodies);
        for (var body : bodies) {
            // As Spring's JmsTemplate does. Each consumer prefetches the rest.
            try (var consumer = context.createConsumer(queue)) {
                assertEquals(1, deliveryCount(expect(consumer, body)));
            }
        }
    }

    @Test
    void recoverBeginsAtTheFirstUnacknowledged() throws Exception {
        send(queue, "a", "b");
        try (var client = connect(Session.CLIENT_ACKNOWLEDGE, "")) {
            var consumer = client.createConsumer(queue);
            expect(consumer, "a");
            client.recover();
            expect(consumer, "a", "b").acknowledge();
        }
        expectOnly(context.createConsumer(queue));
    }

    @Test
    void aListenerThatThrowsGetsTheMessageAgain() throws Exception {
        var calls = new LinkedBlockingQueue<Message>();
        var failures = new LinkedBlockingQueue<>(List.of(new RuntimeException()));
        connect().createConsumer(queue).setMessageListener(message -> {
            calls.add(message);
            if (!failures.isEmpty()) {
                throw failures.remove();
            }
        });
        send(queue, "a");
        for (int call = 0; call < 2; call++) {
            assertEquals("a", calls.poll(TIMEOUT_MS, TimeUnit.MILLISECONDS).getBody(String.class));
        }
    }

    @Test
    void sendsTakeEffectAtTheCommit() throws Exception {
        var client = transacted();
        var destinations = List.of(
            context.createQueue("apart-0"), context.createQueue("apart-1"), topic,
            context.createTemporaryQueue());
        var consumers = destinations.stream().map(context::createConsumer).toList();
        destinations.forEach(destination -> client.createProducer().send(destination, "rolled back"));
        client.rollback();
        destinations.forEach(destination -> client.createProducer().send(destination, "committed"));
        for (var consumer : consumers) {
            expectOnly(consumer);
        }
        client.commit();
        client.commit();
        for (var consumer : consumers) {
            expectOnly(consumer, "committed");
        }
    }

    @Test
    void aRollbackRedeliversInOrder() throws Exception {
        for (var destination : List.of(queue, topic)) {
            var client = transacted();
            var consumer = client.createConsumer(destination);
            send(destination, "a", "b", "c");
            for (int count = 1; count <= 3; count++) {
                assertEquals(count, deliveryCount(expect(consumer, "a", "b")));
                client.rollback();
            }
            assertEquals(1, deliveryCount(expect(consumer, "a", "b", "c")));
            client.commit();
            client.rollback();
            expectOnly(consumer);
        }
    }

    @Test
    void closingASessionRollsBack() throws Exception {
        send(queue, "a");
        try (var client = transacted()) {
            expect(client.createConsumer(queue), "a");
            client.createProducer().send(queue, "b");
        }
        var consumer = context.createConsumer(queue);
        assertEquals(2, deliveryCount(expect(consumer, "a")));
        expectOnly(consumer);
    }

    @Test
    void aTransactionOutlastsItsConsumer() throws Exception {
        for (var destination : List.of(queue, topic)) {
            try (var client = transacted()) {
                try (var consumer = client.createConsumer(destination)) {
                    send(destination, "a", "b");
                    expect(consumer, "a");
                }
                client.commit();
            }
        }
        expectOnly(context.createConsumer(queue), "b");
    }

    @Test
    void aRequesterThatHasGoneDoesNotFailTheCommit() throws Exception {
        var replies = context.createTemporaryQueue();
        var client = transacted();
        client.createProducer().send(queue, "early").send(replies, "reply");
        replies.delete();
        client.commit();
        var late = transacted();
        late.createProducer().send(queue, "late").send(late.createQueue(replies.getQueueName()), "reply");
        late.commit();
        expectOnly(context.createConsumer(queue), "early", "late");
    }

    @Test
    void aTransactionOutlastsItsOwnTemporaryQueue() throws Exception {
        var client = transacted();
        var own = client.createTemporaryQueue();
        send(own, "a");
        try (var consumer = client.createConsumer(own)) {
            expect(consumer, "a");
        }
        client.createProducer().send(queue, "b");
        own.delete();
        client.commit();
        expectOnly(context.createConsumer(queue), "b");
    }

    @Test
    void aTransactionHasSeventyConsumers() throws Exception {
        var client = connect(Session.SESSION_TRANSACTED, NO_PREFETCH);
        for (int count = 0; count < 70; count++) {
            send(queue, "a");
            try (var consumer = client.createConsumer(queue)) {
                expect(consumer, "a");
            }
        }
        client.commit();
        client.close();
        expectOnly(context.createConsumer(queue));
    }

    @Test
    void aTransactionIsLargerThanALogEntry() throws Exception {
        var padding = "x".repeat(4096);
        var bodies = IntStream.range(0, 6_000).mapToObj(number -> number + padding).toArray(String[]::new);
        var client = transacted();
        for (var body : bodies) {
            client.createProducer().send(queue, body);
        }
        client.commit();
        expectOnly(context.createConsumer(queue), bodies);
    }

    @Test
    void aTransactionReceivesFromQueuesAndTopics() throws Exception {
        var client = transacted();
        for (var source : List.of(queue, topic, context.createQueue(name + 2))) {
            var consumer = client.createConsumer(source);
            send(source, "a");
            expect(consumer, "a");
        }
        client.commit();
        client.close();
        expectOnly(context.createConsumer(queue));
    }

    /** A documented limit: the specification lets a session receive from any destinations. */
    @Test
    void aTransactionThatReceivesFromSeveralShardsIsRolledBack() throws Exception {
        var queues = List.of(context.createQueue("apart-0"), context.createQueue("apart-1"));
        try (var client = transacted()) {
            var subscriber = client.createConsumer(topic);
            send(topic, "a");
            expect(subscriber, "a");
            for (var source : queues) {
                send(source, "a");
                expect(client.createConsumer(source), "a");
            }
            client.createProducer().send(queue, "b");
            assertRefused(TransactionRolledBackRuntimeException.class, client::commit);
            expectOnly(subscriber, "a");
        }
        for (var source : queues) {
            expectOnly(context.createConsumer(source), "a");
        }
        expectOnly(context.createConsumer(queue));
    }

    @Test
    void aGroupGoesOnBehindAMessageThatTheClientGivesUp() throws Exception {
        var client = connect(Session.SESSION_TRANSACTED, "&jms.redeliveryPolicy.maxRedeliveries=0");
        var consumer = client.createConsumer(queue);
        for (var body : List.of("poison", "b", "c")) {
            producer().setProperty("JMSXGroupID", "g").send(queue, body);
        }
        expect(consumer, "poison");
        client.rollback();
        for (var body : List.of("b", "c")) {
            expect(consumer, body);
            client.commit();
        }
        expectOnly(consumer);
    }

    @Test
    void theProducersOfOneSessionKeepTheirCommonOrder() throws Exception {
        var bodies = "0 1 2 3 4 5 6 7 8 9".split(" ");
        var consumer = context.createConsumer(queue);
        // Not `factory`, whose sends wait for each other.
        try (var connection = new JmsConnectionFactory("amqp://" + CLUSTER.address(1)).createConnection()) {
            for (int mode : List.of(Session.SESSION_TRANSACTED, Session.AUTO_ACKNOWLEDGE)) {
                var session = connection.createSession(mode);
                var producers = List.of(session.createProducer(queue), session.createProducer(queue));
                for (int index = 0; index < bodies.length; index++) {
                    var producer = producers.get(index % producers.size());
                    producer.setDeliveryMode(DeliveryMode.NON_PERSISTENT);
                    producer.send(session.createTextMessage(bodies[index]));
                }
                if (session.getTransacted()) {
                    session.commit();
                }
                expectOnly(consumer, bodies);
            }
        }
    }

    @Test
    void aTransactionReceivesAWholeGroup() throws Exception {
        var client = transacted();
        var consumer = client.createConsumer(queue);
        for (var body : List.of("a", "b", "c")) {
            producer().setProperty("JMSXGroupID", "g").send(queue, body);
        }
        expect(consumer, "a", "b");
        client.rollback();
        expect(consumer, "a", "b", "c");
        client.commit();
        expectOnly(consumer);
    }
}
