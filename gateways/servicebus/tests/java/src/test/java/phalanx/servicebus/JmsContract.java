package phalanx.servicebus;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.azure.messaging.servicebus.ServiceBusMessage;
import com.azure.messaging.servicebus.models.ServiceBusMessageState;
import com.azure.servicebus.jms.ServiceBusJmsConnectionFactory;
import com.azure.servicebus.jms.ServiceBusJmsConnectionFactorySettings;
import com.azure.spring.cloud.autoconfigure.jms.AzureServiceBusJmsConnectionFactoryCustomizer;
import jakarta.jms.JMSConsumer;
import jakarta.jms.JMSContext;
import jakarta.jms.JMSRuntimeException;
import jakarta.jms.JMSSecurityRuntimeException;
import jakarta.jms.TextMessage;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Enumeration;
import java.util.List;
import java.util.Map;
import org.apache.qpid.jms.JmsConnectionFactory;
import org.junit.jupiter.api.Test;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.jms.annotation.JmsListener;
import org.springframework.jms.core.JmsTemplate;
import phalanx.harness.Cluster;
import phalanx.harness.Ledger;
import phalanx.harness.Waiting;

/** What azure-servicebus-jms and Spring's starter can do at any port of Service Bus. */
abstract class JmsContract {
    private static final long TIMEOUT_MS = Waiting.TIMEOUT.toMillis();
    /** Qpid's property for the outcome of {@code acknowledge}, and its value for {@code rejected}. */
    private static final String ACK_TYPE = "JMS_AMQP_ACK_TYPE";
    private static final int REJECTED = 2;

    public record Listener(Ledger<String> ledger) {
        @JmsListener(
            destination = "${topic}",
            subscription = "billing",
            containerFactory = "topicJmsListenerContainerFactory")
        public void onEvent(String event) {
            ledger.received.add(event);
        }
    }

    abstract Cluster cluster();

    /** A user with all rights. */
    abstract Account owner();

    @Test
    void theExampleOfTheManualCreatesItsQueue() throws Exception {
        var keyName = owner().user().keyId();
        var key = owner().user().keySecret();
        var hostAndPort = owner().host();

        var settings = new ServiceBusJmsConnectionFactorySettings();
        var factory = new ServiceBusJmsConnectionFactory(keyName, key, hostAndPort, settings);
        try (var jms = factory.createContext()) {
            var orders = jms.createQueue("Orders");
            jms.createProducer().send(orders, "three anvils");
            assertEquals("three anvils", jms.createConsumer(orders).receiveBody(String.class));
        }

        var description = owner().http("GET", owner().url("orders"), "").body();
        assertTrue(description.contains("<MaxDeliveryCount>10<"), description);
    }

    @Test
    void aDurableSubscriberNeedsOnlyTheRightToItsSubscription() throws Exception {
        owner().create("Topic", "Events", "");
        owner().create("Subscription", "Events/Subscriptions/Billing", "");
        owner().send("Events", new ServiceBusMessage("paid"));
        var billing = owner().as(cluster().createUser("billing", "receive", "events/billing"));
        try (var jms = billing.jms().createContext()) {
            var topic = jms.createTopic("Events");
            var consumer = jms.createSharedDurableConsumer(topic, "Billing");
            assertEquals("paid", new String(consumer.receiveBody(byte[].class, TIMEOUT_MS), UTF_8));
            assertThrows(JMSSecurityRuntimeException.class, () -> jms.createConsumer(topic));
            assertThrows(JMSSecurityRuntimeException.class, () -> jms.createProducer().send(topic, "m"));
            assertThrows(JMSSecurityRuntimeException.class, jms::createTemporaryQueue);
        }
    }

    @Test
    void subscribersOfATopicGetSubscriptionsOfTheirOwn() throws Exception {
        try (var jms = owner().jms().createContext()) {
            var topic = jms.createTopic("News");
            var plain = jms.createConsumer(topic);
            var shared = jms.createSharedConsumer(topic, "desk");
            jms.createSharedDurableConsumer(topic, "archive", "rank > 1").close();
            jms.createProducer().setProperty("rank", 1).send(topic, "minor");
            jms.createProducer().setProperty("rank", 2).send(topic, "major");
            assertEquals("minor", text(plain));
            assertEquals("minor", text(shared));
            try (var archive = jms.createSharedDurableConsumer(topic, "archive", "rank > 1")) {
                assertEquals("major", text(archive));
            }
            var listed = owner().http("GET", owner().url("News/Subscriptions"), "").body();
            assertFalse(listed.contains("archive"), listed);
            jms.unsubscribe("archive");
        }
    }

    @Test
    void browsersAndSelectorsLeaveTheOtherMessages() throws Exception {
        try (var jms = owner().jms().createContext()) {
            var queue = jms.createQueue("selected");
            jms.createProducer().send(queue, "low");
            jms.createProducer().setPriority(9).setProperty("region", "eu").send(queue, "high");
            assertEquals(List.of("low", "high"), browse(jms, "selected"));
            assertEquals("high", text(jms.createConsumer(queue, "region = 'eu' AND JMSPriority = 9")));
            assertEquals(List.of("low"), browse(jms, "selected"));
        }
    }

    @Test
    void repliesReachTemporaryQueuesAndTopics() throws Exception {
        try (var requester = owner().jms().createContext(); var responder = owner().jms().createContext()) {
            var queue = requester.createQueue("requests");
            var requests = responder.createConsumer(queue);
            for (var replyTo : List.of(requester.createTemporaryQueue(), requester.createTemporaryTopic())) {
                var replies = requester.createConsumer(replyTo);
                requester.createProducer().setJMSReplyTo(replyTo).send(queue, "ping");
                responder.createProducer().send(requests.receive(TIMEOUT_MS).getJMSReplyTo(), "pong");
                assertEquals("pong", text(replies));
            }
        }
    }

    @Test
    void aDeliveryDelaySchedulesTheMessage() {
        try (var jms = owner().jms().createContext();
             var receiver = owner().sdk().receiver().queueName("delayed").buildClient()) {
            var queue = jms.createQueue("delayed");
            jms.createProducer().setDeliveryDelay(Duration.ofHours(1).toMillis()).send(queue, "late");
            jms.createProducer().setDeliveryDelay(Duration.ofSeconds(1).toMillis()).send(queue, "soon");
            assertEquals("soon", text(jms.createConsumer(queue)));
            assertEquals(ServiceBusMessageState.SCHEDULED, receiver.peekMessage().getState());
        }
    }

    @Test
    void aRollbackReturnsTheMessageUntilItIsADeadLetter() throws Exception {
        var properties = "<LockDuration>PT5M</LockDuration><MaxDeliveryCount>2</MaxDeliveryCount>";
        owner().create("Queue", "poison", properties);
        owner().send("poison", new ServiceBusMessage("m"));
        try (var jms = owner().jms().createContext(JMSContext.SESSION_TRANSACTED)) {
            var consumer = jms.createConsumer(jms.createQueue("poison"));
            for (int count = 1; count <= 2; count++) {
                assertEquals(count, consumer.receive(TIMEOUT_MS).getIntProperty("JMSXDeliveryCount"));
                jms.createProducer().send(jms.createQueue("booked"), "undone");
                jms.rollback();
            }
            var letter = jms.createConsumer(jms.createQueue("poison/$DeadLetterQueue")).receive(TIMEOUT_MS);
            assertEquals("MaxDeliveryCountExceeded", letter.getStringProperty("DeadLetterReason"));
            jms.createProducer().send(jms.createQueue("booked"), "done");
            jms.commit();
            assertEquals(List.of("done"), browse(jms, "booked"));
        }
    }

    @Test
    void anUnacknowledgedMessageReturnsAfterTheLockDuration() throws Exception {
        owner().create("Queue", "slow", "<LockDuration>PT5S</LockDuration>");
        owner().send("slow", new ServiceBusMessage("m"));
        try (var jms = owner().jms().createContext(JMSContext.CLIENT_ACKNOWLEDGE)) {
            var consumer = jms.createConsumer(jms.createQueue("slow"));
            assertEquals(false, consumer.receive(TIMEOUT_MS).getJMSRedelivered());
            assertEquals(true, consumer.receive(TIMEOUT_MS).getJMSRedelivered());
        }
    }

    @Test
    void aRejectedMessageIsADeadLetter() throws Exception {
        owner().create("Queue", "rejected", "<LockDuration>PT5M</LockDuration>");
        owner().send("rejected", new ServiceBusMessage("m"));
        try (var jms = owner().jms().createContext(JMSContext.CLIENT_ACKNOWLEDGE)) {
            var message = jms.createConsumer(jms.createQueue("rejected")).receive(TIMEOUT_MS);
            message.setIntProperty(ACK_TYPE, REJECTED);
            message.acknowledge();
            assertEquals("m", owner().take("rejected/$DeadLetterQueue").getBody().toString());
        }
    }

    @Test
    void disabledEntitiesAndThoseWithSessionsRefuseJms() throws Exception {
        owner().create("Queue", "disabled", "<Status>Disabled</Status>");
        owner().create("Queue", "sessions", "<RequiresSession>true</RequiresSession>");
        try (var jms = owner().jms().createContext()) {
            for (var name : List.of("disabled", "sessions")) {
                var queue = jms.createQueue(name);
                assertThrows(JMSRuntimeException.class, () -> jms.createConsumer(queue));
                assertThrows(JMSRuntimeException.class, () -> jms.createProducer().send(queue, "m"));
            }
        }
    }

    @Test
    void twoInstancesOfSpringsStarterReadOneSubscription() throws Exception {
        owner().create("Topic", "Invoices", "");
        owner().create("Subscription", "Invoices/Subscriptions/billing", "");
        var ledger = new Ledger<String>();
        try (var standard = startSpring(owner(), "standard", "Invoices", ledger);
             var premium = startSpring(owner(), "premium", "Invoices", ledger)) {
            standard.getBean(JmsTemplate.class).convertAndSend("Invoices", "first");
            premium.getBean(JmsTemplate.class).convertAndSend("Invoices", "second");
            ledger.confirmed.addAll(List.of("first", "second"));
            ledger.assertNothingLost();
        }
    }

    static ConfigurableApplicationContext startSpring(
            Account account, String tier, String topic, Ledger<String> ledger) {
        var hostAndPort = account.host();
        // The starter would drop the port of its connection string.
        AzureServiceBusJmsConnectionFactoryCustomizer withPort = factory -> {
            var qpid = (JmsConnectionFactory) new DirectFieldAccessor(factory).getPropertyValue("factory");
            qpid.setRemoteURI("failover:(amqps://" + hostAndPort + ")");
        };
        return SpringProgram.start(
            Map.of("listener", new Listener(ledger), "withPort", withPort),
            "spring.jms.servicebus.connection-string=" + account.connectionString(),
            "spring.jms.servicebus.pricing-tier=" + tier,
            "spring.jms.servicebus.topic-client-id=shop",
            "topic=" + topic);
    }

    private static String text(JMSConsumer consumer) {
        return consumer.receiveBody(String.class, TIMEOUT_MS);
    }

    private static List<String> browse(JMSContext jms, String queue) throws Exception {
        var texts = new ArrayList<String>();
        try (var browser = jms.createBrowser(jms.createQueue(queue))) {
            Enumeration<?> messages = browser.getEnumeration();
            while (messages.hasMoreElements()) {
                texts.add(((TextMessage) messages.nextElement()).getText());
            }
        }
        return texts;
    }
}
