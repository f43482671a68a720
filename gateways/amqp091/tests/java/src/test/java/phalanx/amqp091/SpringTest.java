package phalanx.amqp091;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static phalanx.amqp091.RabbitScenario.await;
import static phalanx.amqp091.RabbitScenario.text;

import com.rabbitmq.client.AMQP;
import com.rabbitmq.client.ShutdownSignalException;
import com.rabbitmq.http.client.Client;
import com.rabbitmq.http.client.ClientParameters;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.concurrent.CompletableFuture;
import java.util.function.BooleanSupplier;
import org.aopalliance.aop.Advice;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.MethodOrderer;
import org.junit.jupiter.api.Order;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestMethodOrder;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.amqp.AmqpAuthenticationException;
import org.springframework.amqp.AmqpException;
import org.springframework.amqp.core.MessageListener;
import org.springframework.amqp.core.QueueBuilder;
import org.springframework.amqp.rabbit.config.RetryInterceptorBuilder;
import org.springframework.amqp.rabbit.connection.CachingConnectionFactory;
import org.springframework.amqp.rabbit.connection.CorrelationData;
import org.springframework.amqp.rabbit.core.RabbitAdmin;
import org.springframework.amqp.rabbit.core.RabbitTemplate;
import org.springframework.amqp.rabbit.listener.SimpleMessageListenerContainer;
import org.springframework.amqp.rabbit.retry.RepublishMessageRecoverer;
import phalanx.harness.Cluster;
import phalanx.harness.Ledger;
import phalanx.harness.Waiting;
import phalanx.harness.Workload;

/** Spring AMQP under access rules. */
@TestMethodOrder(MethodOrderer.OrderAnnotation.class)
class SpringTest {
    @RegisterExtension
    static final Cluster CLUSTER =
            new Cluster("amqp", 1, "management_listen = '127.0.0.1:{second_port}'").secured();
    static final long TIMEOUT_MS = Waiting.TIMEOUT.toMillis();
    /** Messages that must pass before the kill, and again after it. */
    static final int PROGRESS = 100;
    static final long RETRY_PAUSE_MS = 100;

    static Cluster.User app;
    static Cluster.User reader;

    final Deque<Runnable> cleanups = new ArrayDeque<>();
    CachingConnectionFactory connections;
    RabbitTemplate rabbit;

    @BeforeAll
    static void createUsers() {
        app = CLUSTER.createUser("app", "send,receive,manage", "*");
        reader = CLUSTER.createUser("reader", "receive", "*");
    }

    @BeforeEach
    void connectToFirstNode() {
        connections = connect(app, CLUSTER.address(1));
        rabbit = new RabbitTemplate(connections);
        rabbit.setReplyTimeout(TIMEOUT_MS);
    }

    @AfterEach
    void disconnect() {
        cleanups.forEach(Runnable::run);
    }

    @Test
    void theExampleOfTheManualSendsItsMessage() {
        var url = "amqp://app:" + app.password() + "@" + CLUSTER.address(2) + "/%2F";
        var factory = new CachingConnectionFactory();
        factory.setUri(url);
        new RabbitAdmin(factory).declareQueue(QueueBuilder.durable("orders").build());
        new RabbitTemplate(factory).convertAndSend("orders", "three anvils");
        cleanups.push(factory::destroy);
        assertEquals("three anvils", rabbit.receiveAndConvert("orders", TIMEOUT_MS));
    }

    @Test
    void aRequestGetsItsReplyFromAnotherNode() {
        declare("requests");
        var server = connect(app, CLUSTER.address(2));
        listen(server, "requests", request ->
                new RabbitTemplate(server).send(request.getMessageProperties().getReplyTo(), request));
        cleanups.push(rabbit::stop);
        assertEquals("echo", rabbit.convertSendAndReceive("requests", "echo"));
    }

    /** The recoverer fills the announced frame with the stack trace, and awaits no confirm. */
    @Test
    void aFailedMessageIsRepublishedWithALongStackTrace() {
        declare("parsing");
        declare("errors");
        var recoverer = new RepublishMessageRecoverer(rabbit, "", "errors").includeStackTrace(true);
        listen(connections, "parsing", message -> {
            throw new IllegalStateException("cannot parse " + text(message.getBody()));
        }, RetryInterceptorBuilder.stateless().maxRetries(1).recoverer(recoverer).build());
        var body = "x".repeat(70_000);
        rabbit.convertAndSend("parsing", body);
        assertEquals(body, rabbit.receiveAndConvert("errors", TIMEOUT_MS));
    }

    @Test
    void aWrongPasswordAndAForbiddenPublishAreRefused() throws Exception {
        var stranger = connect(app, CLUSTER.address(1));
        stranger.setPassword("wrong");
        assertThrows(AmqpAuthenticationException.class, stranger::createConnection);

        declare("guarded");
        // The nack's reason is no evidence: Spring may replace it with "Channel closed by application".
        var shutdown = new CompletableFuture<ShutdownSignalException>();
        var forbidden = connect(reader, CLUSTER.address(1));
        forbidden.addChannelListener((channel, _) ->
                channel.addShutdownListener(shutdown::complete));
        assertFalse(send(forbidden, "guarded", "forbidden").ack());
        var close = assertInstanceOf(AMQP.Channel.Close.class, await(shutdown).getReason());
        assertEquals(AMQP.ACCESS_REFUSED, close.getReplyCode());
        assertTrue(close.getReplyText().startsWith("ACCESS_REFUSED"), close.getReplyText());
        assertNull(rabbit.receive("guarded"));
    }

    @Test
    void aListenerRecoversWhenTheApiHasClosedItsConnection() throws Exception {
        declare("watched");
        var ledger = new Ledger<String>();
        var watcher = connect(app, CLUSTER.address(1));
        listen(watcher, "watched", message -> ledger.received.add(text(message.getBody())));
        var url = "http://" + CLUSTER.secondAddress(1) + "/api/";
        var api = new Client(new ClientParameters().url(url).username(app.name()).password(app.password()));
        var consumer = api.getQueue("/", "watched").getConsumerDetails().getFirst();
        var listed = api.getConnection(consumer.getChannelDetails().getConnectionName());
        api.closeConnection(listed.getName());
        Waiting.waitUntil("the connection is gone", () -> api.getConnection(listed.getName()) == null);

        assertTrue(send(connections, "watched", "later").ack());
        ledger.confirmed.add("later");
        ledger.assertNothingLost();
        assertEquals(CLUSTER.address(1), listed.getHost() + ":" + listed.getPort());
        assertEquals("phalanx@node-1", api.getOverview().getNode());
    }

    /** The killed node leads the queue, and serves both clients. */
    @Test
    @Order(Integer.MAX_VALUE)
    void nothingIsLostWithTheClientsNode() throws Exception {
        declare("numbers");
        int leader = CLUSTER.leader("numbers");
        var addresses = CLUSTER.address(leader) + "," + CLUSTER.address(leader % 3 + 1);
        var ledger = new Ledger<String>();
        listen(connect(reader, addresses), "numbers", one -> ledger.received.add(text(one.getBody())));
        var factory = connect(app, addresses);
        try (var publisher = new Workload(isStopping -> sendNumbers(factory, ledger, isStopping))) {
            ledger.waitForProgress(publisher, PROGRESS);
            CLUSTER.kill(leader);
            ledger.waitForProgress(publisher, PROGRESS);
            publisher.finish();
        }
        ledger.assertNothingLost();
    }

    static void sendNumbers(CachingConnectionFactory to, Ledger<String> ledger, BooleanSupplier isStopping)
            throws Exception {
        for (int number = 0; !isStopping.getAsBoolean(); number++) {
            var body = Integer.toString(number);
            try {
                if (send(to, "numbers", body).ack()) {
                    ledger.confirmed.add(body);
                }
            } catch (AmqpException _) {
                Thread.sleep(RETRY_PAUSE_MS);
            }
        }
    }

    static CorrelationData.Confirm send(CachingConnectionFactory to, String queue, String body)
            throws Exception {
        var correlation = new CorrelationData();
        new RabbitTemplate(to).convertAndSend("", queue, body, correlation);
        return await(correlation.getFuture());
    }

    CachingConnectionFactory connect(Cluster.User user, String addresses) {
        var factory = new CachingConnectionFactory();
        factory.setAddresses(addresses);
        factory.setAddressShuffleMode(CachingConnectionFactory.AddressShuffleMode.NONE);
        factory.setUsername(user.name());
        factory.setPassword(user.password());
        factory.setPublisherConfirmType(CachingConnectionFactory.ConfirmType.CORRELATED);
        cleanups.push(factory::destroy);
        return factory;
    }

    void declare(String queue) {
        new RabbitAdmin(connections).declareQueue(QueueBuilder.durable(queue).quorum().build());
    }

    void listen(CachingConnectionFactory factory, String queue, MessageListener listener, Advice... advice) {
        var container = new SimpleMessageListenerContainer(factory);
        container.setQueueNames(queue);
        container.setMessageListener(listener);
        container.setAdviceChain(advice);
        container.start();
        cleanups.push(container::stop);
    }
}
