package phalanx.kafka;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static phalanx.harness.Waiting.waitUntil;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.function.IntFunction;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.MemberDescription;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.io.TempDir;
import phalanx.harness.Cluster;

/** Kafka Streams counts, counts in windows, and joins, while its instances are paused and killed. */
@Tag("slow")
class StreamsTest {
    @RegisterExtension
    static final Cluster CLUSTER = new Cluster("kafka", 2, Brokers.NO_REBALANCE_DELAY);

    /** Record N is N seconds after this, at which a window begins. */
    static final long START_MS = System.currentTimeMillis() / 10_000 * 10_000;
    /** Time that a new owner gets to restore its state too early. */
    static final Duration RESTORE = Duration.ofSeconds(20);
    /** Time limit for an instance to start and restore. */
    static final Duration START_MAX = Duration.ofMinutes(5);
    static final Duration TRANSACTION_TIMEOUT = Duration.ofSeconds(20);

    record Instance(Process process, Path folder) {
        /** Java itself can only end a process. */
        void signal(String name) throws Exception {
            var kill = new ProcessBuilder("sh", "-c", "kill -" + name + " " + process.pid());
            assertEquals(0, kill.start().waitFor());
        }

        void kill() throws InterruptedException {
            process.destroyForcibly().waitFor();
        }
    }

    final List<Instance> instances = new ArrayList<>();
    final Admin admin = Brokers.admin(CLUSTER);
    final KafkaProducer<String, String> producer = Brokers.producer(CLUSTER, Map.of());
    final KafkaConsumer<String, String> reader =
        Brokers.consumer(CLUSTER, Map.of("isolation.level", "read_committed"));

    @TempDir
    Path directory;

    @AfterEach
    void stopClients() throws InterruptedException {
        for (var instance : instances) {
            instance.kill();
        }
        reader.close();
        producer.close();
        admin.close();
    }

    @Test
    void eachRecordCountsOnceThroughALateCommitAndAKillWithinATransaction() throws Exception {
        Brokers.create(admin, 1, "in", "other", "counts", "windows", "joined");
        feed("other", 0, 30);
        feed("in", 0, 5);
        var first = start("first", START_MAX);
        check(5, "without a fault");

        // The first instance is paused just before a commit, and commits after it has lost its tasks.
        holdCommit(first, 5, 15);
        var earlier = members();
        first.signal("STOP");
        var second = start("second", TRANSACTION_TIMEOUT);
        waitUntil("the second instance has joined", () -> !earlier.containsAll(members()), START_MAX);
        Thread.sleep(RESTORE);
        Files.delete(first.folder().resolve(StreamsInstance.GATE));
        first.signal("CONT");
        waitUntil("the late commit is done", () -> values("counts").size() > 5);
        first.kill();
        feed("in", 15, 16);
        check(16, "after the late commit");

        holdCommit(second, 16, 25);
        second.kill();
        CLUSTER.kill(Brokers.coordinator(admin));
        start("third", TRANSACTION_TIMEOUT);
        feed("in", 25, 30);
        check(30, "after an instance and the coordinator were killed");
    }

    Instance start(String name, Duration transactionTimeout) throws IOException {
        var folder = Files.createDirectory(directory.resolve(name));
        var command = List.of(
            Path.of(System.getProperty("java.home"), "bin", "java").toString(),
            "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
            // RocksDB unpacks its library there, and a killed process does not remove it.
            "-Djava.io.tmpdir=" + folder,
            "-cp", System.getProperty("java.class.path"), StreamsInstance.class.getName(),
            String.join(",", CLUSTER.addresses()), folder.toString(), "" + transactionTimeout.toMillis());
        var builder = new ProcessBuilder(command).redirectError(ProcessBuilder.Redirect.INHERIT);
        var instance = new Instance(builder.start(), folder);
        instances.add(instance);
        return instance;
    }

    void feed(String topic, int from, int to) throws Exception {
        var sends = IntStream.range(from, to)
            .mapToObj(number -> new ProducerRecord<>(topic, 0, START_MS + 1000L * number, "k", "" + number))
            .map(producer::send).toList();
        for (var send : sends) {
            send.get();
        }
    }

    /** Feeds the instance, and waits until it is about to commit. */
    void holdCommit(Instance instance, int from, int to) throws Exception {
        Files.createFile(instance.folder().resolve(StreamsInstance.GATE));
        feed("in", from, to);
        var holding = instance.folder().resolve(StreamsInstance.HOLDING);
        waitUntil("the instance holds its commit", () -> {
            assertTrue(instance.process().isAlive(), "the instance ended early");
            return Files.exists(holding);
        });
    }

    void check(int count, String when) throws Exception {
        checkTopic("counts", count, number -> "" + (number + 1), when);
        checkTopic("windows", count, number -> "" + (number % 10 + 1), when);
        checkTopic("joined", count, number -> number + "+" + number, when);
    }

    void checkTopic(String topic, int count, IntFunction<String> value, String when) throws Exception {
        waitUntil(topic + " has " + count + " records", () -> values(topic).size() >= count, START_MAX);
        assertEquals(IntStream.range(0, count).mapToObj(value).toList(), values(topic), topic + " " + when);
    }

    /** All that is committed in a topic. */
    List<String> values(String topic) throws Exception {
        var partition = new TopicPartition(topic, 0);
        reader.assign(List.of(partition));
        reader.seek(partition, 0);
        long end = reader.endOffsets(List.of(partition)).get(partition);
        var values = new ArrayList<String>();
        waitUntil(topic + " is read to its end", () -> {
            reader.poll(Duration.ofMillis(100)).forEach(record -> values.add(record.value()));
            return reader.position(partition) >= end;
        });
        return values;
    }

    List<String> members() throws Exception {
        var groups = admin.describeConsumerGroups(List.of(StreamsInstance.APPLICATION)).all().get();
        var members = groups.get(StreamsInstance.APPLICATION).members();
        return members.stream().map(MemberDescription::consumerId).toList();
    }
}
