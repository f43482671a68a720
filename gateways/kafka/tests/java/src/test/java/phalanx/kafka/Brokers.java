package phalanx.kafka;

import java.util.HashMap;
import java.util.Map;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import phalanx.harness.Cluster;

/** A cluster as Kafka's clients see it. */
final class Brokers {
    /** Lets a new group begin at once. */
    static final String NO_REBALANCE_DELAY = "initial_rebalance_delay_ms = 0";

    private Brokers() {
    }

    /** What each client needs to find the nodes, with further settings. */
    static Map<String, Object> config(Cluster cluster, Map<String, Object> settings) {
        var config = new HashMap<>(settings);
        config.put("bootstrap.servers", String.join(",", cluster.addresses()));
        return config;
    }

    static Admin admin(Cluster cluster) {
        return Admin.create(config(cluster, Map.of()));
    }

    static KafkaProducer<String, String> producer(Cluster cluster, Map<String, Object> settings) {
        return new KafkaProducer<>(config(cluster, settings), new StringSerializer(), new StringSerializer());
    }

    static KafkaConsumer<String, String> consumer(Cluster cluster, Map<String, Object> settings) {
        var strings = new StringDeserializer();
        return new KafkaConsumer<>(config(cluster, settings), strings, strings);
    }

    static void create(Admin admin, int partitions, String... names) throws Exception {
        var topics = Stream.of(names).map(name -> new NewTopic(name, partitions, (short) -1)).toList();
        admin.createTopics(topics).all().get();
    }

    /** The node that coordinates groups and transactions. */
    static int coordinator(Admin admin) throws Exception {
        return admin.describeCluster().controller().get().id();
    }
}
