package phalanx.amqp091;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.rabbitmq.client.Connection;
import com.rabbitmq.client.ConnectionFactory;
import java.io.IOException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.extension.RegisterExtension;
import phalanx.harness.Cluster;
import phalanx.harness.Waiting;

/** Gives each test two connections, to the two nodes that do not lead. */
abstract class RabbitScenario {
    /** With one shard, all queues have the same leader. */
    @RegisterExtension
    static final Cluster CLUSTER = new Cluster("amqp", 1);

    int leader;
    Connection consuming;
    Connection publishing;

    @BeforeAll
    static void createQueueThatShowsTheLeader() {
        CLUSTER.run("queue", "create", "probe");
    }

    @BeforeEach
    void connectToFollowers() throws Exception {
        leader = CLUSTER.leader("probe");
        var followers = Cluster.NODES.stream().filter(node -> node != leader).toList();
        consuming = connect(followers.getFirst());
        publishing = connect(followers.get(1));
    }

    @AfterEach
    void closeConnections() throws IOException {
        publishing.close();
        consuming.close();
    }

    static Connection connect(int node) throws Exception {
        var factory = new ConnectionFactory();
        factory.setUri("amqp://guest:guest@" + CLUSTER.address(node) + "/%2f");
        // A connection that breaks must fail the test.
        factory.setAutomaticRecoveryEnabled(false);
        return factory.newConnection();
    }

    static <T> T await(Future<T> future) throws Exception {
        return future.get(Waiting.TIMEOUT.toSeconds(), TimeUnit.SECONDS);
    }

    static byte[] bytes(String text) {
        return text.getBytes(UTF_8);
    }

    static String text(byte[] bytes) {
        return new String(bytes, UTF_8);
    }
}
