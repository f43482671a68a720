package phalanx.amqp10;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import jakarta.jms.Destination;
import jakarta.jms.JMSConsumer;
import jakarta.jms.JMSContext;
import jakarta.jms.JMSException;
import jakarta.jms.JMSProducer;
import jakarta.jms.Message;
import jakarta.jms.Queue;
import jakarta.jms.Session;
import jakarta.jms.TextMessage;
import jakarta.jms.Topic;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import org.apache.qpid.jms.JmsConnectionFactory;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.TestInfo;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.function.Executable;
import phalanx.harness.Cluster;

/** Gives each test a queue and a topic of its own. Each connection goes to the next node. */
abstract class JmsScenario {
    static final int TIMEOUT_MS = 20_000;
    static final String NO_PREFETCH = "&jms.prefetchPolicy.all=0";

    @RegisterExtension
    static final Cluster CLUSTER = new Cluster("amqp10", 4);

    final List<JMSContext> contexts = new ArrayList<>();
    String name;
    JMSContext context;
    Queue queue;
    Topic topic;

    @BeforeEach
    void connectAndNameDestinations(TestInfo test) {
        name = test.getTestMethod().orElseThrow().getName();
        context = connect();
        queue = context.createQueue(name);
        topic = context.createTopic("topics/" + name);
    }

    @AfterEach
    void closeConnections() {
        contexts.forEach(JMSContext::close);
    }

    JmsConnectionFactory factory(String options) {
        var address = CLUSTER.addresses().get(contexts.size() % Cluster.NODES.size());
        var timeouts = "?jms.requestTimeout=%d&jms.sendTimeout=%<d".formatted(TIMEOUT_MS);
        return new JmsConnectionFactory("amqp://" + address + timeouts + "&jms.forceSyncSend=true" + options);
    }

    JMSContext connect(int sessionMode, String options) {
        var connected = factory(options).createContext(sessionMode);
        contexts.add(connected);
        return connected;
    }

    JMSContext connect(String options) {
        return connect(Session.AUTO_ACKNOWLEDGE, options);
    }

    JMSContext connect() {
        return connect("");
    }

    JMSContext connectWithClientId() {
        var connected = connect();
        connected.setClientID(name);
        return connected;
    }

    JMSProducer producer() {
        return context.createProducer();
    }

    /** Each body is also the property `body`, for selectors. */
    void send(Destination destination, String... bodies) {
        for (var body : bodies) {
            producer().setProperty("body", body).send(destination, body);
        }
    }

    List<String> browse(String selector) throws JMSException {
        var bodies = new ArrayList<String>();
        try (var browser = context.createBrowser(queue, selector)) {
            for (var messages = browser.getEnumeration(); messages.hasMoreElements(); ) {
                bodies.add(((TextMessage) messages.nextElement()).getText());
            }
        }
        return bodies;
    }

    static Message receive(JMSConsumer consumer) {
        return Objects.requireNonNull(consumer.receive(TIMEOUT_MS), "no message has come");
    }

    /** Returns the last message. */
    static Message expect(JMSConsumer consumer, String... bodies) throws JMSException {
        Message message = null;
        for (var body : bodies) {
            message = receive(consumer);
            assertEquals(body, message.getBody(String.class));
        }
        return message;
    }

    /** `receiveNoWait` drains the link, so the server says that there is no more. */
    static void expectOnly(JMSConsumer consumer, String... bodies) throws JMSException {
        expect(consumer, bodies);
        assertNull(consumer.receiveBodyNoWait(String.class));
    }

    /** The client reports its own timeout with the same exceptions as the server's refusal. */
    static void assertRefused(Class<? extends Exception> expected, Executable action) {
        var error = assertThrows(expected, action);
        assertFalse(error.toString().toLowerCase().contains("timed out"), error::toString);
    }
}
