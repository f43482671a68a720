package phalanx.amqp10;

import static org.junit.jupiter.api.Assertions.assertEquals;

import jakarta.jms.InvalidClientIDRuntimeException;
import jakarta.jms.InvalidDestinationRuntimeException;
import jakarta.jms.JMSRuntimeException;
import org.junit.jupiter.api.Test;

/** The four kinds of subscription, and client ids. */
class TopicsTest extends JmsScenario {
    @Test
    void eachSubscriberGetsWhatIsPublishedWhileItExists() throws Exception {
        send(topic, "before");
        var first = connect().createConsumer(topic);
        send(topic, "a");
        var second = connect().createConsumer(topic);
        send(topic, "b");
        expectOnly(first, "a", "b");
        expectOnly(second, "b");
    }

    @Test
    void wildcardsMatchLevels() throws Exception {
        var one = connect().createConsumer(context.createTopic("sport/+/goals"));
        var any = connect().createConsumer(context.createTopic("sport/#"));
        String[] topics = {"sport", "sport/a.b c/goals", "sport/a/b/goals", "sport/*/goals"};
        send(context.createTopic("sport.a.goals"), "other");
        for (var string : topics) {
            send(context.createTopic(string), string);
        }
        assertEquals(context.createTopic(topics[1]), expect(one, topics[1]).getJMSDestination());
        expectOnly(one, topics[3]);
        expectOnly(any, topics);
    }

    @Test
    void noLocalLeavesOutTheOwnConnection() throws Exception {
        var subscriber = context.createConsumer(topic, null, true);
        send(topic, "own");
        connect().createProducer().send(topic, "other");
        expectOnly(subscriber, "other");
    }

    @Test
    void durableNoLocalLeavesOutTheOwnClientId() throws Exception {
        try (var first = connectWithClientId()) {
            first.createDurableConsumer(topic, "s", null, true);
        }
        var second = connectWithClientId();
        second.createProducer().send(topic, "own");
        send(topic, "other");
        expectOnly(second.createDurableConsumer(topic, "s", null, true), "other");
    }

    @Test
    void aDurableSubscriptionKeepsMessagesUntilUnsubscribed() throws Exception {
        try (var first = connectWithClientId()) {
            first.createDurableConsumer(topic, "my name", "body <> 'b'", false);
            send(topic, "a");
        }
        send(topic, "b", "c");
        var second = connectWithClientId();
        try (var subscriber = second.createDurableConsumer(topic, "my name", "body <> 'b'", false)) {
            expectOnly(subscriber, "a", "c");
        }
        send(topic, "d");
        second.unsubscribe("my name");
        assertRefused(InvalidDestinationRuntimeException.class, () -> second.unsubscribe("my name"));
        expectOnly(second.createDurableConsumer(topic, "my name", "body <> 'b'", false));
    }

    @Test
    void anotherSelectorOrTopicReplacesADurableSubscription() throws Exception {
        var client = connectWithClientId();
        client.createDurableConsumer(topic, "s").close();
        send(topic, "a");
        try (var subscriber = client.createDurableConsumer(topic, "s", "body <> 'b'", false)) {
            send(topic, "b", "c");
            expectOnly(subscriber, "c");
        }
        send(topic, "d");
        var other = context.createTopic(name);
        var subscriber = client.createDurableConsumer(other, "s", "body <> 'b'", false);
        send(topic, "e");
        send(other, "f");
        expectOnly(subscriber, "f");
    }

    @Test
    void aSharedSubscriptionDividesMessagesAndEndsWithItsLastConsumer() throws Exception {
        var first = connect(NO_PREFETCH).createSharedConsumer(topic, name);
        var second = connect(NO_PREFETCH).createSharedConsumer(topic, name);
        send(topic, "a", "b", "c", "d");
        expect(second, "a");
        expect(first, "b");
        first.close();
        expect(second, "c");
        second.close();
        var third = connect().createSharedConsumer(topic, name);
        send(topic, "e");
        expectOnly(third, "e");
    }

    @Test
    void aSharedDurableSubscriptionOutlastsItsConsumers() throws Exception {
        context.createSharedDurableConsumer(topic, name).close();
        send(topic, "a", "b", "c");
        var client = connect(NO_PREFETCH);
        try (var first = client.createSharedDurableConsumer(topic, name);
            var second = client.createSharedDurableConsumer(topic, name)) {
            expect(first, "a");
            expect(second, "b");
        }
        context.unsubscribe(name);
        expectOnly(context.createSharedDurableConsumer(topic, name));
    }

    @Test
    void aSubscriptionInUseIsNeitherChangedNorDeleted() throws Exception {
        var durable = connect().createSharedDurableConsumer(topic, name);
        var plain = connect().createSharedConsumer(topic, name);
        assertRefused(JMSRuntimeException.class, () -> context.unsubscribe(name));
        assertRefused(JMSRuntimeException.class, () -> context.createSharedDurableConsumer(topic, name, "a"));
        assertRefused(JMSRuntimeException.class, () -> context.createSharedConsumer(topic, name, "a"));
        send(topic, "a");
        expectOnly(durable, "a");
        expectOnly(plain, "a");
    }

    @Test
    void sharedAndUnsharedDurablesCannotHaveOneName() {
        var client = connectWithClientId();
        client.createDurableConsumer(topic, "s").close();
        assertRefused(JMSRuntimeException.class, () -> client.createSharedDurableConsumer(topic, "s"));
    }

    @Test
    void aClientIdHasItsOwnSubscriptionNames() throws Exception {
        var own = connectWithClientId().createSharedDurableConsumer(topic, name);
        var global = connect().createSharedDurableConsumer(topic, name);
        send(topic, "a");
        expectOnly(own, "a");
        expectOnly(global, "a");
    }

    @Test
    void aClientIdIsRefusedWhileItIsInUse() {
        var first = connectWithClientId();
        assertRefused(InvalidClientIDRuntimeException.class, this::connectWithClientId);
        first.close();
        connectWithClientId();
    }
}
