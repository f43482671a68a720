package phalanx.kafka.differential;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.function.DoubleSupplier;
import org.apache.kafka.clients.consumer.CloseOptions;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.IsolationLevel;
import org.apache.kafka.common.TopicPartition;

/** A consumer without a group, which reads one partition at a time. */
final class Reader {
    static final int FROM_START = -1;
    /** A poll returns as soon as the position advances, so this one can be long. */
    private static final Duration POLL = Duration.ofMillis(500);

    record Result(List<ConsumerRecord<String, String>> records, long position, long end) {
    }

    private final KafkaConsumer<String, String> consumer;
    private final DoubleSupplier fetchCount;

    Reader(Clients clients, IsolationLevel isolation) {
        consumer = clients.consumer(Map.of(
                "isolation.level", isolation.toString(),
                "auto.offset.reset", "none",
                "fetch.max.wait.ms", 0,
                "max.poll.records", Integer.MAX_VALUE));
        fetchCount = Clients.metric(consumer.metrics(), "fetch-total");
    }

    /** Reads to the end, from an offset or {@link #FROM_START}. */
    Result read(TopicPartition partition, long from) throws Exception {
        var assignment = List.of(partition);
        consumer.assign(assignment);
        try {
            long end = consumer.endOffsets(assignment).get(partition);
            consumer.seek(partition, from < 0 ? consumer.beginningOffsets(assignment).get(partition) : from);
            // One fetch is needed even at the end: it may be rejected, or show what should be hidden.
            double earlierFetches = fetchCount.getAsDouble();
            var records = new ArrayList<ConsumerRecord<String, String>>();
            Await.until("the end is read", () -> {
                var timeout = consumer.position(partition) < end ? POLL : Duration.ZERO;
                consumer.poll(timeout).forEach(records::add);
                return consumer.position(partition) >= end && fetchCount.getAsDouble() > earlierFetches;
            });
            return new Result(records, consumer.position(partition), end);
        } finally {
            consumer.unsubscribe();
        }
    }

    void close() {
        consumer.close(CloseOptions.timeout(Duration.ZERO));
    }
}
