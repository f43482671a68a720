package phalanx.amqp10;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import jakarta.jms.InvalidDestinationRuntimeException;
import jakarta.jms.JMSRuntimeException;
import jakarta.jms.Session;
import java.util.List;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

/** Order, time, browsing and temporary destinations. */
class QueuesTest extends JmsScenario {
    @Test
    void higherPrioritiesComeFirst() throws Exception {
        for (var body : List.of("4a", "0a", "9a", "4b", "5a")) {
            producer().setPriority(body.charAt(0) - '0').send(queue, body);
        }
        expectOnly(connect().createConsumer(queue), "9a", "5a", "4a", "4b", "0a");
    }

    @Test
    void theServerDropsExpiredMessages() throws Exception {
        producer().setTimeToLive(1).send(queue, "expired");
        producer().setTimeToLive(3_600_000).send(queue, "alive");
        Thread.sleep(100);
        expectOnly(connect("&jms.localMessageExpiry=false").createConsumer(queue), "alive");
    }

    @Test
    void nothingComesBeforeItsDeliveryTime() throws Exception {
        for (var destination : List.of(queue, topic)) {
            var consumer = connect().createConsumer(destination);
            producer().setDeliveryDelay(3_600_000).send(destination, "late");
            var sent = context.createTextMessage("soon");
            producer().setDeliveryDelay(500).send(destination, sent);
            assertEquals(sent.getJMSDeliveryTime(), expect(consumer, "soon").getJMSDeliveryTime());
            assertTrue(System.currentTimeMillis() >= sent.getJMSDeliveryTime());
            expectOnly(consumer);
        }
        assertEquals(List.of(), browse(null));
    }

    @Test
    void expiryCountsFromTheSendAlsoWithADelay() throws Exception {
        producer().setDeliveryDelay(600).setTimeToLive(400).send(queue, "expired");
        producer().setDeliveryDelay(700).send(queue, "alive");
        expectOnly(connect("&jms.localMessageExpiry=false").createConsumer(queue), "alive");
    }

    @Test
    void aGroupIsWithOneConsumerAtATime() throws Exception {
        for (var body : List.of("a1", "a2", "b1", "a3")) {
            producer().setProperty("JMSXGroupID", body.substring(0, 1)).send(queue, body);
        }
        var holder = connect(Session.CLIENT_ACKNOWLEDGE, NO_PREFETCH);
        var first = holder.createConsumer(queue);
        expect(first, "a1");
        var second = connect(NO_PREFETCH).createConsumer(queue);
        expectOnly(second, "b1");
        expect(first, "a2");
        holder.close();
        expectOnly(second, "a1", "a2", "a3");
    }

    @Test
    void aBrowserSeesAllAndTakesNothing() throws Exception {
        var bodies = IntStream.range(0, 300).mapToObj(Integer::toString).toList();
        var sender = connect(Session.SESSION_TRANSACTED, "");
        bodies.forEach(body -> sender.createProducer().send(queue, body));
        sender.commit();
        context = connect("&jms.prefetchPolicy.all=100");
        assertEquals(bodies, browse(null));
        expectOnly(connect().createConsumer(queue), bodies.toArray(String[]::new));
        assertEquals(List.of(), browse(null));
    }

    @Test
    void receiveNoWaitFindsWhatIsStored() throws Exception {
        for (var options : List.of("", NO_PREFETCH)) {
            send(queue, "a");
            try (var consumer = connect(options).createConsumer(queue)) {
                assertEquals("a", consumer.receiveBodyNoWait(String.class));
            }
        }
    }

    @Test
    void aRequestGetsItsReplyThroughATemporaryDestination() throws Exception {
        var server = connect();
        var requests = server.createConsumer(queue);
        for (var temporary : List.of(context.createTemporaryQueue(), context.createTemporaryTopic())) {
            context.createConsumer(temporary).close();
            var replies = context.createConsumer(temporary);
            producer().setJMSReplyTo(temporary).send(queue, "request");
            server.createProducer().send(expect(requests, "request").getJMSReplyTo(), "reply");
            expectOnly(replies, "reply");
        }
    }

    @Test
    void aTemporaryQueueEndsWithItsDeletionOrConnection() throws Exception {
        var owner = connect();
        // By name, because the client itself would refuse the objects.
        var deleted = owner.createTemporaryQueue();
        var kept = context.createQueue(owner.createTemporaryQueue().getQueueName());
        deleted.delete();
        var byName = context.createQueue(deleted.getQueueName());
        assertRefused(InvalidDestinationRuntimeException.class, () -> send(byName, "a"));
        assertRefused(JMSRuntimeException.class, () -> context.createConsumer(kept));
        send(kept, "a");
        owner.close();
        assertRefused(InvalidDestinationRuntimeException.class, () -> send(kept, "b"));
    }

    @Test
    void producersWithAndWithoutDestinationReachQueuesAndTopics() throws Exception {
        try (var connection = factory("").createConnection()) {
            var session = connection.createSession();
            var anonymous = session.createProducer(null);
            for (var destination : List.of(queue, topic, context.createTopic(name))) {
                var consumer = context.createConsumer(destination);
                session.createProducer(destination).send(session.createTextMessage("named"));
                anonymous.send(destination, session.createTextMessage("anonymous"));
                expectOnly(consumer, "named", "anonymous");
            }
        }
    }
}
