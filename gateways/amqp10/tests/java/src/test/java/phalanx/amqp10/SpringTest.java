package phalanx.amqp10;

import static java.util.stream.Collectors.joining;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import jakarta.jms.ConnectionFactory;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.BooleanSupplier;
import org.apache.qpid.jms.JmsConnectionFactory;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.jms.JmsException;
import org.springframework.jms.JmsSecurityException;
import org.springframework.jms.annotation.EnableJms;
import org.springframework.jms.annotation.JmsListener;
import org.springframework.jms.config.DefaultJmsListenerContainerFactory;
import org.springframework.jms.connection.CachingConnectionFactory;
import org.springframework.jms.connection.JmsTransactionManager;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.messaging.handler.annotation.Header;
import org.springframework.messaging.handler.annotation.SendTo;
import org.springframework.transaction.support.TransactionTemplate;
import phalanx.harness.Cluster;
import phalanx.harness.Ledger;
import phalanx.harness.Waiting;
import phalanx.harness.Workload;

/** Spring JMS on Qpid JMS, as a user with few rights. It has the manual's examples in Java. */
class SpringTest {
    @RegisterExtension
    static final Cluster CLUSTER = new Cluster("amqp10", 1).secured();

    /** So many orders are billed before and after each kill. */
    static final int STAGE_MESSAGES = 20;
    static final Ledger<String> INVOICES = new Ledger<>();
    static final List<Integer> DELIVERY_COUNTS = new CopyOnWriteArrayList<>();

    static ConnectionFactory factory;
    static CachingConnectionFactory cache;
    static JmsTemplate template;
    static AnnotationConfigApplicationContext application;

    @Configuration
    @EnableJms
    static class Shop {
        @Bean
        DefaultJmsListenerContainerFactory jmsListenerContainerFactory(ConnectionFactory factory) {
            var containers = new DefaultJmsListenerContainerFactory();
            containers.setConnectionFactory(factory);
            // Otherwise Spring acknowledges a message before its listener runs.
            containers.setSessionTransacted(true);
            return containers;
        }

        @JmsListener(destination = "shop.orders")
        @SendTo("shop.invoices")
        String bill(String order) {
            return "invoice for " + order;
        }
    }

    static class Listeners {
        @JmsListener(destination = "shop.invoices")
        void file(String invoice) {
            INVOICES.received.add(invoice);
        }

        @JmsListener(destination = "shop.poison")
        void fail(@Header("JMSXDeliveryCount") int count) {
            DELIVERY_COUNTS.add(count);
            throw new IllegalStateException("this listener always fails");
        }
    }

    @BeforeAll
    static void startApplication() {
        for (var queue : List.of("orders", "invoices", "greetings", "batch", "dead")) {
            CLUSTER.run("queue", "create", "shop." + queue);
        }
        CLUSTER.run("queue", "create", "shop.poison", "--max-deliveries=3", "--dead-letter=shop.dead");
        CLUSTER.run("queue", "create", "payroll");
        var user = CLUSTER.createUser("shop",
                "send,receive", "shop.*", "send,receive", "topic:shop/*",
                "receive", "amqp.temp", "send", "amqp.temp.*");
        var nodes = CLUSTER.addresses().stream().map(address -> "amqp://" + address).collect(joining(","));
        connect(nodes, user.name(), user.password());
        cache = new CachingConnectionFactory(factory);
        cache.setCacheConsumers(false);
        template = newTemplate();
        application = new AnnotationConfigApplicationContext();
        application.registerBean(ConnectionFactory.class, () -> factory);
        application.register(Shop.class, Listeners.class);
        application.refresh();
    }

    @AfterAll
    static void stopApplication() {
        application.close();
        cache.destroy();
    }

    static void connect(String nodes, String user, String password) {
        // nodes: "amqp://node-1:5672,amqp://node-2:5672,amqp://node-3:5672"
        factory = new JmsConnectionFactory(user, password, "failover:(" + nodes + ")");
    }

    static JmsTemplate newTemplate() {
        var created = new JmsTemplate(cache);
        created.setReceiveTimeout(Waiting.TIMEOUT.toMillis());
        return created;
    }

    @Test
    void theSameFactoryWorksWithoutSpring() {
        try (var context = factory.createContext()) {
            var queue = context.createQueue("shop.greetings");
            context.createProducer().send(queue, "hello");
            assertEquals("hello", context.createConsumer(queue).receiveBody(String.class));
        }
    }

    @Test
    void aListenerRepliesToTheTemporaryQueueOfATemplate() throws Exception {
        var reply = template.sendAndReceive("shop.orders", session -> session.createTextMessage("anvils"));
        assertEquals("invoice for anvils", reply.getBody(String.class));
    }

    @Test
    void aMessageWhoseListenerAlwaysThrowsBecomesADeadLetter() {
        template.convertAndSend("shop.poison", "poison");
        assertEquals("poison", template.receiveAndConvert("shop.dead"));
        assertEquals(List.of(1, 2, 3), DELIVERY_COUNTS);
    }

    @Test
    void oneTransactionHasSeventyReceivesOfATemplate() {
        int count = 70;
        var transaction = new TransactionTemplate(new JmsTransactionManager(cache));
        transaction.executeWithoutResult(_ -> {
            for (int number = 0; number < count; number++) {
                template.convertAndSend("shop.batch", "" + number);
            }
        });
        transaction.executeWithoutResult(_ -> {
            for (int number = 0; number < count; number++) {
                assertEquals("" + number, template.receiveAndConvert("shop.batch"));
            }
        });
        var impatient = newTemplate();
        impatient.setReceiveTimeout(JmsTemplate.RECEIVE_TIMEOUT_NO_WAIT);
        assertNull(impatient.receive("shop.batch"));
    }

    @Test
    void aMissingRightOrAWrongPasswordIsASecurityException() {
        assertThrows(JmsSecurityException.class, () -> template.convertAndSend("payroll", "raise"));
        assertThrows(JmsSecurityException.class, () -> template.receive("payroll"));
        var publisher = newTemplate();
        publisher.setPubSubDomain(true);
        publisher.convertAndSend("shop/news", "sale");
        assertThrows(JmsSecurityException.class, () -> publisher.convertAndSend("payroll/news", "raise"));
        var mistyped = new JmsTemplate(new JmsConnectionFactory("shop", "x", "amqp://" + CLUSTER.address(1)));
        assertThrows(JmsSecurityException.class, () -> mistyped.convertAndSend("shop.orders", "anvils"));
    }

    /** Each node dies once, so the leader and the node of each connection do. */
    @Test
    void eachConfirmedOrderIsBilledWhileNodesAreKilled() throws Exception {
        try (var sender = new Workload(SpringTest::sendOrders)) {
            INVOICES.waitForProgress(sender, STAGE_MESSAGES);
            for (int node : Cluster.NODES) {
                CLUSTER.kill(node);
                INVOICES.waitForProgress(sender, STAGE_MESSAGES);
                CLUSTER.restart(node);
            }
            sender.finish();
        }
        INVOICES.assertNothingLost();
    }

    static void sendOrders(BooleanSupplier isStopping) throws Exception {
        for (int number = 0; !isStopping.getAsBoolean(); number++) {
            try {
                template.convertAndSend("shop.orders", "" + number);
                INVOICES.confirmed.add("invoice for " + number);
            } catch (JmsException error) {
                System.out.println("order " + number + " is not confirmed: " + error);
            }
            // The listeners are slower, and must finish in the end.
            Waiting.waitUntil("the listeners keep up",
                    () -> INVOICES.confirmed.size() - INVOICES.received.size() < STAGE_MESSAGES);
        }
    }
}
