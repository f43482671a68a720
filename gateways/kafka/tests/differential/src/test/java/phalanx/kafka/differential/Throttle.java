package phalanx.kafka.differential;

import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.metrics.MetricConfig;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.metrics.stats.Value;

/**
 * Pauses each round of the background thread of a consumer with {@code group.protocol=consumer}.
 *
 * <p>That thread spins while it waits for some responses, and a few of them starve the servers. No setting
 * prevents it, so the pause is attached to a sensor that the thread updates in each round.
 */
final class Throttle extends Value {
    private static final String SENSOR = "time-between-network-thread-poll";
    private static final long PAUSE_NS = 20_000_000;

    static void attach(KafkaConsumer<?, ?> consumer) {
        try {
            var getter = KafkaConsumer.class.getDeclaredMethod("metricsRegistry");
            getter.setAccessible(true);
            var metrics = (Metrics) getter.invoke(consumer);
            metrics.getSensor(SENSOR).add(metrics.metricName("throttle", "test"), new Throttle());
        } catch (ReflectiveOperationException error) {
            throw new AssertionError("this release of the client keeps its sensors elsewhere", error);
        }
    }

    @Override
    public void record(MetricConfig config, double value, long timeMs) {
        LockSupport.parkNanos(PAUSE_NS);
    }
}
