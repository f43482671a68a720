package phalanx.rabbitmq10;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.rabbitmq.client.amqp.impl.AmqpEnvironmentBuilder;
import java.util.concurrent.CompletableFuture;

/** The example of the manual. */
final class Example {
    private Example() {
    }

    static String sendAndReceive(String uri) throws Exception {
        try (var environment = new AmqpEnvironmentBuilder().build()) {
            var connection = environment.connectionBuilder().uri(uri).build();
            connection.management().queue("orders").quorum().queue().declare();

            var publisher = connection.publisherBuilder().queue("orders").build();
            publisher.publish(publisher.message("hello".getBytes(UTF_8)),
                    outcome -> System.out.println(outcome.status()));

            var received = new CompletableFuture<String>();
            connection.consumerBuilder().queue("orders").messageHandler((context, message) -> {
                context.accept();
                received.complete(new String(message.body(), UTF_8));
            }).build();
            return received.get();
        }
    }
}
