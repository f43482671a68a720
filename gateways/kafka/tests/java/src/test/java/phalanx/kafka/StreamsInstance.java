package phalanx.kafka;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyValue;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.Topology;
import org.apache.kafka.streams.kstream.JoinWindows;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.TimeWindows;
import org.apache.kafka.streams.processor.internals.DefaultKafkaClientSupplier;

/**
 * One instance of a Kafka Streams application with exactly-once, in a process that a test can pause and kill.
 *
 * <p>Its arguments are the brokers, its folder, and the timeout of its transactions in milliseconds.
 */
final class StreamsInstance {
    static final String APPLICATION = "app";
    /** While this file is in the folder, a transaction that has sent its records and offsets stays open. */
    static final String GATE = "gate";
    /** The instance creates this file when it has reached the gate. */
    static final String HOLDING = "holding";

    private StreamsInstance() {
    }

    static class GatedProducer extends KafkaProducer<byte[], byte[]> {
        final Path folder;

        GatedProducer(Map<String, Object> config, Path folder) {
            super(config, new ByteArraySerializer(), new ByteArraySerializer());
            this.folder = folder;
        }

        @Override
        public void commitTransaction() {
            boolean isHeld = Files.exists(folder.resolve(GATE));
            if (isHeld) {
                try {
                    Files.writeString(folder.resolve(HOLDING), "");
                } catch (IOException error) {
                    throw new UncheckedIOException(error);
                }
            }
            while (isHeld && Files.exists(folder.resolve(GATE))) {
                LockSupport.parkNanos(10_000_000);
            }
            super.commitTransaction();
            // The test kills the instance now. If it began another transaction first, that one would hide all
            // later records from readers until its timeout, as it does in Apache Kafka.
            while (isHeld) {
                LockSupport.park();
            }
        }
    }

    public static void main(String[] arguments) throws IOException {
        var folder = Path.of(arguments[1]);
        var config = new Properties();
        config.put("application.id", APPLICATION);
        config.put("bootstrap.servers", arguments[0]);
        config.put("state.dir", folder.resolve("state").toString());
        config.put("processing.guarantee", "exactly_once_v2");
        config.put("default.key.serde", Serdes.StringSerde.class);
        config.put("default.value.serde", Serdes.StringSerde.class);
        config.put("statestore.cache.max.bytes", 0);
        config.put("session.timeout.ms", 6000);
        config.put("heartbeat.interval.ms", 500);
        config.put("transaction.timeout.ms", Integer.parseInt(arguments[2]));
        var streams = new KafkaStreams(topology(), config, new DefaultKafkaClientSupplier() {
            @Override
            public Producer<byte[], byte[]> getProducer(Map<String, Object> producerConfig) {
                return new GatedProducer(producerConfig, folder);
            }
        });
        streams.setStateListener((state, _) -> System.err.println(folder.getFileName() + ": " + state));
        streams.start();
        // The instance ends with its standard input, so it does not outlive a test that is killed.
        System.in.readAllBytes();
        Runtime.getRuntime().halt(0);
    }

    static Topology topology() {
        var builder = new StreamsBuilder();
        KStream<String, String> input = builder.stream("in");
        input.groupByKey().count().toStream().mapValues(count -> "" + count).to("counts");
        input.groupBy((_, _) -> "all")
            .windowedBy(TimeWindows.ofSizeWithNoGrace(Duration.ofSeconds(10)))
            .count().toStream().map((window, count) -> KeyValue.pair(window.key(), "" + count)).to("windows");
        input.join(builder.<String, String>stream("other"), (left, right) -> left + "+" + right,
            JoinWindows.ofTimeDifferenceAndGrace(Duration.ofMillis(500), Duration.ofHours(1))).to("joined");
        return builder.build();
    }
}
