package phalanx.amqp091;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.rabbitmq.client.AMQP;
import com.rabbitmq.client.Channel;
import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.client.Delivery;
import com.rabbitmq.client.GetResponse;
import com.rabbitmq.client.ShutdownSignalException;
import java.io.IOException;
import java.math.BigDecimal;
import java.util.Date;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** What frameworks for Java build on. */
class FeaturesTest extends RabbitScenario {
    static final String REPLY_TO = "amq.rabbitmq.reply-to";

    Channel channel;

    @BeforeEach
    void openChannel() throws IOException {
        channel = publishing.createChannel();
    }

    @Test
    void theExampleOfTheManualSendsItsMessage() throws Exception {
        var url = "amqp://guest:guest@" + CLUSTER.address(1) + "/%2F";
        var factory = new ConnectionFactory();
        factory.setUri(url);
        try (var connection = factory.newConnection()) {
            var channel = connection.createChannel();
            channel.confirmSelect();
            channel.queueDeclare("orders", true, false, false, null);
            channel.basicPublish("", "orders", null, "three anvils".getBytes());
            channel.waitForConfirmsOrDie();
        }
        assertEquals("three anvils", text(consuming.createChannel().basicGet("orders", true).getBody()));
    }

    @Test
    void headersKeepTheirTypes() throws IOException {
        String queue = channel.queueDeclare().getQueue();
        Map<String, Object> headers = Map.of(
            "int", 1, "long", 2L, "short", (short) 3, "byte", (byte) -4, "double", 0.5, "boolean", true,
            "decimal", new BigDecimal("12.34"), "date", new Date(1_000_000), "list", List.of(1, 2L),
            "table", Map.of("inner", 5));
        var properties = new AMQP.BasicProperties.Builder().headers(headers).build();
        channel.basicPublish("", queue, properties, new byte[0]);
        assertEquals(headers, channel.basicGet(queue, true).getProps().getHeaders());
    }

    @Test
    void onlyACommitPublishes() throws IOException {
        String queue = channel.queueDeclare().getQueue();
        channel.txSelect();
        channel.basicPublish("", queue, null, bytes("rolled back"));
        channel.txRollback();
        channel.basicPublish("", queue, null, bytes("committed"));
        channel.txCommit();
        GetResponse got = channel.basicGet(queue, true);
        assertEquals("committed", text(got.getBody()));
        assertEquals(0, got.getMessageCount());
    }

    @Test
    void unroutableMessageReturns() throws Exception {
        CompletableFuture<Integer> code = new CompletableFuture<>();
        channel.addReturnListener(returned -> code.complete(returned.getReplyCode()));
        channel.basicPublish("amq.direct", "nowhere", true, null, new byte[0]);
        assertEquals(AMQP.NO_ROUTE, await(code));
    }

    @Test
    void missingQueueClosesTheChannel() {
        var error = assertThrows(IOException.class, () -> channel.queueDeclarePassive("missing"));
        var close = (AMQP.Channel.Close) ((ShutdownSignalException) error.getCause()).getReason();
        assertEquals(AMQP.NOT_FOUND, close.getReplyCode());
    }

    @Test
    void replyComesDirectlyFromAnotherNode() throws Exception {
        Channel server = consuming.createChannel();
        String requests = server.queueDeclare().getQueue();
        server.basicConsume(requests, true, (_, request) -> {
            server.basicPublish("", request.getProperties().getReplyTo(), null, request.getBody());
        }, _ -> {});
        CompletableFuture<Delivery> reply = new CompletableFuture<>();
        channel.basicConsume(REPLY_TO, true, (_, delivery) -> reply.complete(delivery), _ -> {});
        var properties = new AMQP.BasicProperties.Builder().replyTo(REPLY_TO).build();
        channel.basicPublish("", requests, properties, bytes("ping"));
        assertEquals("ping", text(await(reply).getBody()));
    }
}
