package phalanx.amqp091;

import static org.junit.jupiter.api.Assertions.assertEquals;

import com.rabbitmq.client.Channel;
import com.rabbitmq.client.MessageProperties;
import java.io.IOException;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.BooleanSupplier;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import phalanx.harness.Workload;

/** The leader is killed while the client publishes through a topic exchange, with many confirms in flight. */
class FailoverTest extends RabbitScenario {
    static final String EXCHANGE = "java-events";
    static final String QUEUE = "java";
    static final String END = "end";
    static final int IN_FLIGHT = 20;
    /** Messages that the client must receive before the kill, and again after it. */
    static final int PROGRESS = 200;

    final List<Integer> confirmed = new CopyOnWriteArrayList<>();
    final List<Integer> received = new CopyOnWriteArrayList<>();

    @Test
    void eachConfirmedMessageComesOnceAndInOrder() throws Exception {
        var consumer = consuming.createChannel();
        var consumed = consume(consumer);
        try (var publisher = new Workload(this::publish)) {
            publisher.waitForMore(received, PROGRESS);
            CLUSTER.kill(leader);
            publisher.waitForMore(received, PROGRESS);
            publisher.finish();
        }
        await(consumed);
        consumer.close();
        assertEquals(confirmed, received);
        for (var state : List.of("ready", "leased")) {
            assertEquals("0", CLUSTER.ask(state, "queue", "info", QUEUE), "acknowledged and still " + state);
        }
    }

    CompletableFuture<Void> consume(Channel channel) throws IOException {
        channel.exchangeDeclare(EXCHANGE, "topic", true);
        channel.queueDeclare(QUEUE, true, false, false, Map.of("x-queue-type", "quorum"));
        channel.queueBind(QUEUE, EXCHANGE, "numbers.*");
        channel.basicQos(250);
        CompletableFuture<Void> consumed = new CompletableFuture<>();
        channel.addShutdownListener(consumed::completeExceptionally);
        channel.basicConsume(QUEUE, false, (_, delivery) -> {
            channel.basicAck(delivery.getEnvelope().getDeliveryTag(), true);
            String body = text(delivery.getBody());
            if (body.equals(END)) {
                consumed.complete(null);
            } else {
                received.add(Integer.valueOf(body));
            }
        }, _ -> consumed.completeExceptionally(new AssertionError("the consumer was cancelled")));
        return consumed;
    }

    void publish(BooleanSupplier isStopping) throws Exception {
        var channel = publishing.createChannel();
        channel.confirmSelect();
        for (int first = 0; !isStopping.getAsBoolean(); first += IN_FLIGHT) {
            var numbers = IntStream.range(first, first + IN_FLIGHT).boxed().toList();
            for (var number : numbers) {
                send(channel, number.toString());
            }
            channel.waitForConfirmsOrDie();
            confirmed.addAll(numbers);
            Thread.sleep(50);
        }
        send(channel, END);
        channel.waitForConfirmsOrDie();
    }

    static void send(Channel channel, String body) throws IOException {
        channel.basicPublish(EXCHANGE, "numbers.next", MessageProperties.PERSISTENT_TEXT_PLAIN, bytes(body));
    }
}
