package phalanx.kafka;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static phalanx.harness.Waiting.waitUntil;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ListShareGroupOffsetsSpec;
import org.apache.kafka.clients.admin.ShareGroupDescription;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;
import phalanx.harness.Cluster;

/** A share group that reads the one partition of a topic of the same name from its start. */
final class ShareGroup implements AutoCloseable {
    static final Duration POLL = Duration.ofMillis(200);

    final Admin admin;
    final TopicPartition partition;
    private final Cluster cluster;
    private final String name;

    /** Creates the topic with so many records. */
    ShareGroup(Cluster cluster, String name, int count) throws Exception {
        this.cluster = cluster;
        this.name = name;
        admin = Brokers.admin(cluster);
        partition = new TopicPartition(name, 0);
        Brokers.create(admin, 1, name);
        set("share.auto.offset.reset", "earliest");
        produce(0, count);
    }

    static Map<String, Object> recordLimit(int count) {
        return Map.of("share.acquire.mode", "record_limit", "max.poll.records", count);
    }

    void set(String setting, String value) throws Exception {
        var resource = new ConfigResource(ConfigResource.Type.GROUP, name);
        var change = new AlterConfigOp(new ConfigEntry(setting, value), AlterConfigOp.OpType.SET);
        admin.incrementalAlterConfigs(Map.of(resource, List.of(change))).all().get();
    }

    /** Sends the records for these offsets as one compressed batch. */
    void produce(int first, int end) {
        Map<String, Object> batching = Map.of("linger.ms", 60_000, "compression.type", "gzip");
        try (var producer = Brokers.producer(cluster, batching)) {
            for (int offset = first; offset < end; offset++) {
                producer.send(new ProducerRecord<>(name, "k" + offset, "v" + offset));
            }
        }
    }

    Member join(Map<String, Object> settings) {
        var config = Brokers.config(cluster, settings);
        config.putAll(Map.of("group.id", name, "share.acknowledgement.mode", "explicit"));
        var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(name));
        return new Member(consumer, new ArrayList<>());
    }

    ShareGroupDescription describe() throws Exception {
        return admin.describeShareGroups(List.of(name)).all().get().get(name);
    }

    /** Apache Kafka stores a start offset one write late, so it may be lower. The lag is exact. */
    void awaitProgress(long startOffset, long lag) throws Exception {
        waitUntil("the lag of " + name + " is " + lag, () -> {
            var offsets = admin.listShareGroupOffsets(Map.of(name, new ListShareGroupOffsetsSpec()));
            var info = offsets.partitionsToOffsetInfo(name).get().get(partition);
            return info != null && info.startOffset() <= startOffset && info.lag().equals(Optional.of(lag));
        });
    }

    @Override
    public void close() {
        admin.close();
    }

    record Member(KafkaShareConsumer<String, String> consumer, List<ConsumerRecord<String, String>> held)
            implements AutoCloseable {
        /** Waits for records, and returns {@code OFFSET:DELIVERY_COUNT} of each. */
        String poll() throws Exception {
            held.clear();
            waitUntil("records have come", () -> {
                consumer.poll(POLL).forEach(held::add);
                return !held.isEmpty();
            });
            held.forEach(record -> assertEquals("v" + record.offset(), record.value()));
            var words = held.stream().map(one -> one.offset() + ":" + one.deliveryCount().orElseThrow());
            return String.join(" ", words.toList());
        }

        /** Takes a type for each record of the last poll, or one for all. Returns the error, or null. */
        KafkaException settle(AcknowledgeType... types) {
            for (int i = 0; i < held.size(); i++) {
                consumer.acknowledge(held.get(i), types[i % types.length]);
            }
            return consumer.commitSync().values().iterator().next().orElse(null);
        }

        @Override
        public void close() {
            consumer.close();
        }
    }
}
