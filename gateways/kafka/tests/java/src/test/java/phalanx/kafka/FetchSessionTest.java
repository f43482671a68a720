package phalanx.kafka;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static phalanx.harness.Waiting.waitUntil;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import phalanx.harness.Cluster;

/** Java's consumer uses fetch sessions, and gets each record once while they change and get lost. */
class FetchSessionTest {
    @RegisterExtension
    static final Cluster CLUSTER = new Cluster("kafka", 1);

    static final String TOPIC = "sessions";
    static final int PARTITIONS = 60;
    /** A full fetch takes more than 30 bytes for each partition, in each direction. */
    static final int IDLE_FETCH_BYTES_MAX = 5 * PARTITIONS;
    static final int MEASURED_FETCHES = 100;
    static final Duration POLL = Duration.ofMillis(50);

    final Producer<String, String> producer = Brokers.producer(CLUSTER, Map.of());
    final Consumer<String, String> consumer = Brokers.consumer(
        CLUSTER, Map.of("auto.offset.reset", "earliest", "fetch.max.wait.ms", 10, "fetch.max.bytes", 500));
    final List<TopicPartition> all =
        IntStream.range(0, PARTITIONS).mapToObj(index -> new TopicPartition(TOPIC, index)).toList();

    @Test
    void idleFetchesAreSmallAfterAPauseAndARestart() throws Exception {
        try (producer; consumer; var admin = Brokers.admin(CLUSTER)) {
            Brokers.create(admin, PARTITIONS, TOPIC);
            consumer.assign(all);
            send("first");
            expect("first", all);

            // The client makes the session forget paused partitions.
            var paused = all.subList(0, PARTITIONS / 2);
            consumer.pause(paused);
            send("second");
            expect("second", all.subList(PARTITIONS / 2, PARTITIONS));
            consumer.resume(paused);
            expect("second", paused);

            int leader = consumer.partitionsFor(TOPIC).getFirst().leader().id();
            CLUSTER.kill(leader);
            CLUSTER.restart(leader);
            send("third");
            expect("third", all);
            waitUntil("idle fetches name no partitions", () -> idleFetchBytes() < IDLE_FETCH_BYTES_MAX);
        }
    }

    void send(String value) throws Exception {
        var records = all.stream().map(one -> new ProducerRecord<>(TOPIC, one.partition(), "key", value));
        for (var sent : records.map(producer::send).toList()) {
            sent.get();
        }
    }

    void expect(String value, List<TopicPartition> partitions) throws Exception {
        var missing = new ArrayList<>(partitions);
        waitUntil("each partition has brought its record", () -> {
            for (var record : consumer.poll(POLL)) {
                assertEquals(value, record.value());
                assertTrue(missing.remove(new TopicPartition(TOPIC, record.partition())));
            }
            return missing.isEmpty();
        });
    }

    /** The mean size of a request with its response. */
    double idleFetchBytes() throws Exception {
        double earlierBytes = transferredBytes();
        double earlierFetches = fetchCount();
        waitUntil("the consumer has fetched", () -> {
            assertTrue(consumer.poll(POLL).isEmpty());
            return fetchCount() >= earlierFetches + MEASURED_FETCHES;
        });
        return (transferredBytes() - earlierBytes) / (fetchCount() - earlierFetches);
    }

    double transferredBytes() {
        return metric("consumer-metrics", "incoming-byte-total")
            + metric("consumer-metrics", "outgoing-byte-total");
    }

    double fetchCount() {
        return metric("consumer-fetch-manager-metrics", "fetch-total");
    }

    double metric(String group, String name) {
        var found = consumer.metrics().values().stream()
            .filter(one -> one.metricName().group().equals(group) && one.metricName().name().equals(name));
        return (Double) found.findAny().orElseThrow().metricValue();
    }
}
