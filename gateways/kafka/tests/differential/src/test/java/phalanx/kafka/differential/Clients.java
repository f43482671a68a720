package phalanx.kafka.differential;

import java.time.Duration;
import java.util.EnumMap;
import java.util.HashMap;
import java.util.Map;
import java.util.function.DoubleSupplier;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.common.IsolationLevel;
import org.apache.kafka.common.Metric;
import org.apache.kafka.common.MetricName;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Makes the clients for one server, and keeps those that a job can use for one program after another. */
final class Clients implements AutoCloseable {
    static final Duration TIMEOUT = Duration.ofMillis(Options.TIMEOUT_MS);

    final Admin admin;
    private final String address;
    private final Map<IsolationLevel, Reader> readers = new EnumMap<>(IsolationLevel.class);

    Clients(String address) {
        this.address = address;
        admin = Admin.create(config(Map.of()));
    }

    Reader reader(IsolationLevel isolation) {
        return readers.computeIfAbsent(isolation, level -> new Reader(this, level));
    }

    KafkaProducer<String, String> producer(Map<String, Object> settings) {
        var config = config(settings);
        // Only `flush` sends a batch, so the records of a step stay together.
        config.put("linger.ms", Options.TIMEOUT_MS);
        config.put("delivery.timeout.ms", 2 * Options.TIMEOUT_MS);
        config.put("max.block.ms", Options.TIMEOUT_MS);
        // The server shall be the one to reject a large record.
        config.put("max.request.size", 2 << 20);
        return new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
    }

    KafkaConsumer<String, String> consumer(Map<String, Object> settings) {
        var config = config(settings);
        config.put("enable.auto.commit", false);
        return new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    }

    static DoubleSupplier metric(Map<MetricName, ? extends Metric> metrics, String name) {
        var key = metrics.keySet().stream().filter(each -> each.name().equals(name)).findAny().orElseThrow();
        var metric = metrics.get(key);
        return () -> (Double) metric.metricValue();
    }

    @Override
    public void close() {
        readers.values().forEach(Reader::close);
        admin.close(Duration.ZERO);
    }

    private Map<String, Object> config(Map<String, Object> settings) {
        var config = new HashMap<String, Object>();
        config.put("bootstrap.servers", address);
        config.put("default.api.timeout.ms", Options.TIMEOUT_MS);
        config.put("request.timeout.ms", Options.TIMEOUT_MS);
        config.put("retry.backoff.ms", 20);
        config.put("enable.metrics.push", false);
        config.put("metric.reporters", "");
        config.putAll(settings);
        return config;
    }
}
