package shop;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import org.springframework.amqp.rabbit.connection.CorrelationData;
import org.springframework.amqp.support.AmqpHeaders;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.cloud.stream.function.StreamBridge;
import org.springframework.context.annotation.Bean;
import org.springframework.messaging.MessagingException;
import org.springframework.messaging.support.MessageBuilder;

/**
 * An application of Spring Cloud Stream. It sends numbered orders until a file named "stop" exists, and two
 * groups consume them. Both fail on each tenth order.
 */
@SpringBootApplication(proxyBeanMethods = false)
public class Shop {
    private static final int CONFIRM_S = 30;
    private static final int PAUSE_MS = 50;
    private static final int SENDERS = 4;

    @Bean
    Consumer<Integer> billing() {
        return order -> handle("billing", order);
    }

    @Bean
    Consumer<Integer> shipping() {
        return order -> handle("shipping", order);
    }

    private static void handle(String group, int order) {
        if (order % 10 == 0) {
            throw new IllegalArgumentException("order " + order + " is invalid");
        }
        IO.println(group + " " + order);
    }

    private static boolean isConfirmed(StreamBridge bridge, int order) throws InterruptedException {
        var correlation = new CorrelationData();
        var message = MessageBuilder.withPayload(order)
                .setHeader(AmqpHeaders.PUBLISH_CONFIRM_CORRELATION, correlation)
                .build();
        try {
            bridge.send("orders", message);
            return correlation.getFuture().get(CONFIRM_S, TimeUnit.SECONDS).ack();
        } catch (MessagingException | ExecutionException | TimeoutException _) {
            return false;
        }
    }

    /** An order is not sent again, so that a second copy cannot stand in for a lost one. */
    private static Void send(StreamBridge bridge, AtomicInteger orders) throws InterruptedException {
        while (!Files.exists(Path.of("stop"))) {
            int order = orders.getAndIncrement();
            IO.println((isConfirmed(bridge, order) ? "confirmed " : "unconfirmed ") + order);
            Thread.sleep(PAUSE_MS);
        }
        return null;
    }

    static void main(String[] arguments) throws InterruptedException, ExecutionException {
        var bridge = SpringApplication.run(Shop.class, arguments).getBean(StreamBridge.class);
        var orders = new AtomicInteger();
        List<Callable<Void>> senders = Collections.nCopies(SENDERS, () -> send(bridge, orders));
        try (var threads = Executors.newFixedThreadPool(SENDERS)) {
            for (var sender : threads.invokeAll(senders)) {
                sender.get();
            }
        }
        IO.println("stopped");
    }
}
