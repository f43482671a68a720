// One instance of a Kafka Streams application with exactly-once, for streams.py.

import java.io.File;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.processor.internals.DefaultKafkaClientSupplier;

public class WithStreams {
    /** While the gate exists, a transaction that has sent its records and offsets does not commit. */
    static class GatedProducer extends KafkaProducer<byte[], byte[]> {
        final File gate;

        GatedProducer(Map<String, Object> config, File gate) {
            super(config, new ByteArraySerializer(), new ByteArraySerializer());
            this.gate = gate;
        }

        @Override
        public void commitTransaction() {
            if (gate.exists()) {
                System.out.println("holding " + ProcessHandle.current().pid());
            }
            while (gate.exists()) {
                java.util.concurrent.locks.LockSupport.parkNanos(10_000_000);
            }
            super.commitTransaction();
        }
    }

    static Topology topology() {
        var builder = new StreamsBuilder();
        var second = Duration.ofSeconds(1);
        KStream<String, String> input = builder.stream("in");
        input.groupByKey().count().toStream().mapValues(count -> "" + count).to("counts");
        input.groupBy((key, value) -> "all").windowedBy(TimeWindows.ofSizeWithNoGrace(second.multipliedBy(10)))
            .count().toStream().map((window, count) -> KeyValue.pair(window.key(), "" + count)).to("windows");
        input.join(builder.<String, String>stream("other"), (left, right) -> left + "+" + right,
            JoinWindows.ofTimeDifferenceAndGrace(second.dividedBy(2), Duration.ofHours(1))).to("joined");
        return builder.build();
    }

    public static void main(String[] arguments) {
        var config = new Properties();
        config.put("application.id", "app");
        config.put("bootstrap.servers", arguments[0]);
        config.put("state.dir", arguments[1]);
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
                return new GatedProducer(producerConfig, new File(arguments[1] + ".gate"));
            }
        });
        streams.setStateListener((state, before) -> System.out.println(state));
        streams.start();
    }
}
