package phalanx.kafka.differential;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.Config;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.UnknownTopicOrPartitionException;

/** The steps that create and change topics. A program names a partition as {@code TOPIC-NUMBER}. */
final class Topics {
    /** A setting without an effect on any outcome. */
    private static final String BARRIER = "file.delete.delay.ms";

    private final Admin admin;
    private final String prefix;
    private final Map<String, Integer> partitionCounts = new HashMap<>();
    private int barrierCount;

    Topics(Admin admin, String prefix) {
        this.admin = admin;
        this.prefix = prefix;
    }

    /** The server's name for a topic of the program. */
    String name(String word) {
        Step.skipUnless(partitionCounts.containsKey(prefix + word));
        return prefix + word;
    }

    List<TopicPartition> partitions(String name) {
        var numbers = IntStream.range(0, partitionCounts.get(name));
        return numbers.mapToObj(number -> new TopicPartition(name, number)).toList();
    }

    TopicPartition partition(String word) {
        var parts = word.split("-");
        var partition = new TopicPartition(name(parts[0]), Integer.parseInt(parts[1]));
        Step.skipUnless(partition.partition() < partitionCounts.get(partition.topic()));
        return partition;
    }

    /** The program's name for a topic or a partition. */
    String word(Object named) {
        return named.toString().replace(prefix, "");
    }

    /** {@code topic TOPIC PARTITIONS [SETTING=VALUE]...} */
    String create(Step step) throws Exception {
        var topic = new NewTopic(prefix + step.word(0), step.number(1), (short) 1).configs(step.options());
        admin.createTopics(List.of(topic)).all().get();
        awaitPartitions(topic.name(), step.number(1));
        return Run.OK;
    }

    /** {@code grow TOPIC PARTITIONS} */
    void grow(Step step) throws Exception {
        var name = name(step.word(0));
        admin.createPartitions(Map.of(name, NewPartitions.increaseTo(step.number(1)))).all().get();
        awaitPartitions(name, step.number(1));
    }

    /** {@code alter TOPIC set|delete|append|subtract SETTING=VALUE...} gives the new values. */
    String alter(Step step) throws Exception {
        var type = AlterConfigOp.OpType.valueOf(step.word(1).toUpperCase(Locale.ROOT));
        var config = alter(name(step.word(0)), type, step.options());
        var entries = step.options().keySet().stream().map(config::get).filter(Objects::nonNull);
        return Notation.list(entries.map(entry -> entry.value() + " from " + entry.source()).toList());
    }

    /** Returns when the settings are in effect. */
    Config alter(String name, AlterConfigOp.OpType type, Map<String, String> settings) throws Exception {
        var topic = new ConfigResource(ConfigResource.Type.TOPIC, name);
        request(topic, type, settings);
        // Kafka shows a change before its logs use it, but applies one change before it shows the next.
        // The first barrier may still be published together with the change.
        var config = new AtomicReference<Config>();
        for (int round = 0; round < 2; round++) {
            var value = String.valueOf(++barrierCount);
            request(topic, AlterConfigOp.OpType.SET, Map.of(BARRIER, value));
            Await.until("the settings are shown", () -> {
                config.set(admin.describeConfigs(List.of(topic)).all().get().get(topic));
                return config.get().get(BARRIER).value().equals(value);
            });
        }
        return config.get();
    }

    /** Deletes all topics in the background. */
    void discard() {
        admin.deleteTopics(partitionCounts.keySet());
    }

    private void request(ConfigResource topic, AlterConfigOp.OpType type, Map<String, String> settings)
            throws Exception {
        var changes = new ArrayList<AlterConfigOp>();
        settings.forEach((name, value) -> changes.add(new AlterConfigOp(new ConfigEntry(name, value), type)));
        admin.incrementalAlterConfigs(Map.of(topic, changes)).all().get();
    }

    /** Kafka's controller responds before the broker has the partitions. */
    private void awaitPartitions(String name, int count) throws Exception {
        partitionCounts.put(name, count);
        var request = new HashMap<TopicPartition, OffsetSpec>();
        partitions(name).forEach(partition -> request.put(partition, OffsetSpec.earliest()));
        Await.until("the partitions are served", () -> {
            try {
                return admin.listOffsets(request).all().get().size() == count;
            } catch (ExecutionException error) {
                if (error.getCause() instanceof UnknownTopicOrPartitionException) {
                    return false;
                }
                throw error;
            }
        });
    }
}
