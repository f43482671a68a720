package example;

import static org.junit.jupiter.api.Assertions.assertEquals;

import com.rabbitmq.client.ConnectionFactory;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

class OrdersTest {
    @AutoClose
    PhalanxDev phalanx;

    @BeforeEach
    void startPhalanx() throws Exception {
        phalanx = new PhalanxDev();
    }

    @Test
    void anOrderArrives() throws Exception {
        var factory = new ConnectionFactory();
        factory.setUri(phalanx.environment.get("AMQP_URL"));
        try (var connection = factory.newConnection()) {
            var channel = connection.createChannel();
            channel.queueDeclare("orders", true, false, false, null);
            channel.confirmSelect();
            channel.basicPublish("", "orders", null, "three anvils".getBytes());
            channel.waitForConfirmsOrDie();
            assertEquals("three anvils", new String(channel.basicGet("orders", true).getBody()));
        }
    }
}
