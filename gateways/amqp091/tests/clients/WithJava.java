// RabbitMQ's Java client: `STOP CONSUMER_URL PUBLISHER_URL`. It first tries what frameworks for Java build
// on, and then publishes through a topic exchange, with many confirms in flight.

import static java.nio.charset.StandardCharsets.UTF_8;

import com.rabbitmq.client.AMQP;
import com.rabbitmq.client.Channel;
import com.rabbitmq.client.Connection;
import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.client.Delivery;
import com.rabbitmq.client.GetResponse;
import com.rabbitmq.client.MessageProperties;
import com.rabbitmq.client.ShutdownSignalException;
import java.io.IOException;
import java.math.BigDecimal;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Date;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;

public class WithJava {
    static final int IN_FLIGHT = 20;
    static final String REPLY_TO = "amq.rabbitmq.reply-to";

    public static void main(String[] arguments) throws Exception {
        try (Connection consuming = connect(arguments[1]); Connection publishing = connect(arguments[2])) {
            headersKeepTheirTypes(publishing.createChannel());
            onlyACommitPublishes(publishing.createChannel());
            unroutableMessageReturns(publishing.createChannel());
            missingQueueClosesTheChannel(publishing.createChannel());
            replyComesDirectly(consuming.createChannel(), publishing.createChannel());

            CompletableFuture<Void> consumed = consume(consuming.createChannel());
            publish(publishing.createChannel(), Path.of(arguments[0]));
            consumed.get();
        }
    }

    static Connection connect(String url) throws Exception {
        ConnectionFactory factory = new ConnectionFactory();
        factory.setUri(url);
        // A connection that breaks must fail the test.
        factory.setAutomaticRecoveryEnabled(false);
        return factory.newConnection();
    }

    static void headersKeepTheirTypes(Channel channel) throws IOException {
        String queue = channel.queueDeclare().getQueue();
        Map<String, Object> headers = Map.of(
            "int", 1, "long", 2L, "short", (short) 3, "byte", (byte) -4, "double", 0.5, "boolean", true,
            "decimal", new BigDecimal("12.34"), "date", new Date(1_000_000), "list", List.of(1, 2L),
            "table", Map.of("inner", 5));
        var properties = new AMQP.BasicProperties.Builder().headers(headers).build();
        channel.basicPublish("", queue, properties, new byte[0]);
        expect(headers, channel.basicGet(queue, true).getProps().getHeaders());
    }

    static void onlyACommitPublishes(Channel channel) throws IOException {
        String queue = channel.queueDeclare().getQueue();
        channel.txSelect();
        channel.basicPublish("", queue, null, bytes("rolled back"));
        channel.txRollback();
        channel.basicPublish("", queue, null, bytes("committed"));
        channel.txCommit();
        GetResponse got = channel.basicGet(queue, true);
        expect(List.of("committed", 0), List.of(text(got.getBody()), got.getMessageCount()));
    }

    static void unroutableMessageReturns(Channel channel) throws Exception {
        CompletableFuture<Integer> code = new CompletableFuture<>();
        channel.addReturnListener(returned -> code.complete(returned.getReplyCode()));
        channel.basicPublish("amq.direct", "nowhere", true, null, new byte[0]);
        expect(AMQP.NO_ROUTE, code.get());
    }

    static void missingQueueClosesTheChannel(Channel channel) {
        try {
            channel.queueDeclarePassive("missing");
            throw new AssertionError("a missing queue was found");
        } catch (IOException error) {
            var close = (AMQP.Channel.Close) ((ShutdownSignalException) error.getCause()).getReason();
            expect(AMQP.NOT_FOUND, close.getReplyCode());
        }
    }

    static void replyComesDirectly(Channel server, Channel client) throws Exception {
        String requests = server.queueDeclare().getQueue();
        server.basicConsume(requests, true, (tag, request) -> {
            server.basicPublish("", request.getProperties().getReplyTo(), null, request.getBody());
        }, tag -> {});
        CompletableFuture<Delivery> reply = new CompletableFuture<>();
        client.basicConsume(REPLY_TO, true, (tag, delivery) -> reply.complete(delivery), tag -> {});
        var properties = new AMQP.BasicProperties.Builder().replyTo(REPLY_TO).build();
        client.basicPublish("", requests, properties, bytes("ping"));
        expect("ping", text(reply.get().getBody()));
    }

    static CompletableFuture<Void> consume(Channel channel) throws IOException {
        channel.exchangeDeclare("java-events", "topic", true);
        channel.queueDeclare("java", true, false, false, Map.of("x-queue-type", "quorum"));
        channel.queueBind("java", "java-events", "numbers.*");
        channel.basicQos(250);
        CompletableFuture<Void> consumed = new CompletableFuture<>();
        channel.addShutdownListener(consumed::completeExceptionally);
        channel.basicConsume("java", false, (tag, delivery) -> {
            channel.basicAck(delivery.getEnvelope().getDeliveryTag(), true);
            String body = text(delivery.getBody());
            if (body.equals("end")) {
                consumed.complete(null);
            } else {
                System.out.println("received " + body);
            }
        }, tag -> consumed.completeExceptionally(new AssertionError("the consumer was cancelled")));
        return consumed;
    }

    static void publish(Channel channel, Path stop) throws Exception {
        channel.confirmSelect();
        for (int first = 0; !Files.exists(stop); first += IN_FLIGHT) {
            for (int number = first; number < first + IN_FLIGHT; number++) {
                send(channel, Integer.toString(number));
            }
            channel.waitForConfirmsOrDie();
            for (int number = first; number < first + IN_FLIGHT; number++) {
                System.out.println("confirmed " + number);
            }
            Thread.sleep(50);
        }
        send(channel, "end");
        channel.waitForConfirmsOrDie();
    }

    static void send(Channel channel, String body) throws IOException {
        var properties = MessageProperties.PERSISTENT_TEXT_PLAIN;
        channel.basicPublish("java-events", "numbers.next", properties, bytes(body));
    }

    static void expect(Object wanted, Object got) {
        if (!Objects.equals(wanted, got)) {
            throw new AssertionError("expected " + wanted + ", got " + got);
        }
    }

    static byte[] bytes(String text) {
        return text.getBytes(UTF_8);
    }

    static String text(byte[] bytes) {
        return new String(bytes, UTF_8);
    }
}
