package phalanx.kafka;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertIterableEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Future;
import java.util.function.BooleanSupplier;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import java.util.stream.LongStream;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import phalanx.harness.Cluster;
import phalanx.harness.Workload;

/** The Java client produces 0, 1, 2, ... and consumes them in a group, while nodes are killed. */
class FailoverTest {
    /** With one shard, all partitions have the same leader. */
    @RegisterExtension
    static final Cluster CLUSTER = new Cluster("kafka", 1, Brokers.NO_REBALANCE_DELAY);

    static final String TOPIC = "java";
    static final String GROUP = "java";
    static final int PARTITIONS = 3;
    /** Records that the client must receive before a kill, and again after it. */
    static final int PROGRESS = 100;

    record Received(int number, int partition, long offset) {
    }

    final List<Future<RecordMetadata>> sends = new ArrayList<>();
    final List<Received> received = Collections.synchronizedList(new ArrayList<>());

    @Test
    void eachRecordIsStoredOnceAndInOrderWhileLeaderAndCoordinatorAreKilled() throws Exception {
        try (var admin = Brokers.admin(CLUSTER)) {
            Brokers.create(admin, PARTITIONS, TOPIC);
            try (var client = new Workload(this::produceAndConsume)) {
                client.waitForMore(received, PROGRESS);
                outlast(client, Integer.parseInt(CLUSTER.ask("leader_node", "topic", "info", TOPIC + "~0")));
                client.waitForMore(received, PROGRESS);
                outlast(client, Brokers.coordinator(admin));
                client.finish();
            }
            checkLog();
            var offsets = admin.listConsumerGroupOffsets(GROUP).partitionsToOffsetAndMetadata().get();
            long committed = offsets.values().stream().mapToLong(OffsetAndMetadata::offset).sum();
            assertEquals(sends.size(), committed, "committed records");
        }
    }

    void outlast(Workload client, int node) throws Exception {
        CLUSTER.kill(node);
        client.waitForMore(received, PROGRESS);
        CLUSTER.restart(node);
    }

    void produceAndConsume(BooleanSupplier isStopping) throws Exception {
        var numbers = new HashSet<Integer>();
        Map<String, Object> member = Map.of("group.id", GROUP, "auto.offset.reset", "earliest");
        try (var producer = Brokers.producer(CLUSTER, Map.of("compression.type", "snappy"));
            var consumer = Brokers.consumer(CLUSTER, member)) {
            consumer.subscribe(List.of(TOPIC));
            while (!isStopping.getAsBoolean() || numbers.size() < sends.size()) {
                for (int i = 0; i < 5 && !isStopping.getAsBoolean(); i++) {
                    var number = Integer.toString(sends.size());
                    sends.add(producer.send(new ProducerRecord<>(TOPIC, number, number)));
                }
                for (var record : consumer.poll(Duration.ofMillis(50))) {
                    int number = Integer.parseInt(record.value());
                    numbers.add(number);
                    received.add(new Received(number, record.partition(), record.offset()));
                }
                Thread.sleep(50);
            }
            for (var send : sends) {
                send.get();
            }
            checkDescriptions();
        }
    }

    /** The consumer must still be in its group. */
    static void checkDescriptions() throws Exception {
        try (var admin = Brokers.admin(CLUSTER)) {
            var topic = admin.describeTopics(List.of(TOPIC)).allTopicNames().get().get(TOPIC);
            assertEquals(PARTITIONS, topic.partitions().size());
            var group = admin.describeConsumerGroups(List.of(GROUP)).all().get().get(GROUP);
            assertEquals(1, group.members().size());
            int node = Brokers.coordinator(admin);
            var directories = admin.describeLogDirs(List.of(node)).allDescriptions().get().get(node);
            var replica = directories.get("/phalanx").replicaInfos().get(new TopicPartition(TOPIC, 0));
            assertNotEquals(0, replica.size(), directories::toString);
        }
    }

    /** A group may deliver an offset twice, but a log has each record once. */
    void checkLog() {
        var log = received.stream().distinct().sorted(Comparator.comparing(Received::offset)).toList();
        var confirmed = IntStream.range(0, sends.size()).boxed().toList();
        assertIterableEquals(confirmed, log.stream().map(Received::number).sorted().toList(), "the records");
        for (var records : log.stream().collect(Collectors.groupingBy(Received::partition)).values()) {
            var numbers = records.stream().map(Received::number).toList();
            assertIterableEquals(numbers.stream().sorted().toList(), numbers, "the order in a partition");
            var offsets = records.stream().map(Received::offset).toList();
            assertIterableEquals(LongStream.range(0, records.size()).boxed().toList(), offsets, "offsets");
        }
    }
}
