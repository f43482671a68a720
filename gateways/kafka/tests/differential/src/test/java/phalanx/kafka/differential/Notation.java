package phalanx.kafka.differential;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.math.BigDecimal;
import java.util.ArrayList;
import java.util.List;
import java.util.StringJoiner;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.record.TimestampType;

/**
 * How programs and outcomes write records, so that they read the same in each run.
 *
 * <p>A record is {@code KEY:VALUE@TIME}. A string may be {@code null}, or {@code *N} for N letters. A time is
 * in seconds from the start of the run, or {@code now} if it came from a clock. An offset is {@code #N}.
 */
final class Notation {
    private static final int SHOWN_LETTERS_MAX = 20;
    private static final int SHOWN_RECORDS_MAX = 100;

    private final long startMs = System.currentTimeMillis();

    static String expand(String word) {
        if (!word.startsWith("*")) {
            return word.equals("null") ? null : word;
        }
        var letters = new char[Integer.parseInt(word.substring(1))];
        for (int index = 0; index < letters.length; index++) {
            letters[index] = (char) ('a' + index % 23);
        }
        return new String(letters);
    }

    static String abbreviate(String string) {
        var isLong = string != null && string.length() > SHOWN_LETTERS_MAX;
        return isLong ? "*" + string.length() + "/" + string.hashCode() : string;
    }

    static String list(List<String> items) {
        if (items.size() > SHOWN_RECORDS_MAX) {
            return items.size() + " from " + items.getFirst() + " with the hash #" + items.hashCode();
        }
        return items.isEmpty() ? "nothing" : String.join(" ", items);
    }

    /** The classes of an exception and its causes. Messages are each server's own. */
    static String error(Throwable error) {
        var names = new StringJoiner("/");
        for (var cause = error; cause != null; cause = cause.getCause()) {
            if (!(cause instanceof ExecutionException)) {
                names.add(cause.getClass().getSimpleName());
            }
            if (Run.hasTimedOut(names.toString())) {
                // Its cause is whatever the last retry happened to meet.
                break;
            }
        }
        return names.toString();
    }

    long timestamp(int seconds) {
        return startMs + 1000L * seconds;
    }

    boolean isFromClock(long timestamp) {
        return startMs <= timestamp && timestamp <= System.currentTimeMillis();
    }

    String time(long timestamp) {
        if (timestamp < 0) {
            return "@none";
        }
        var seconds = BigDecimal.valueOf(timestamp - startMs, 3).stripTrailingZeros();
        return isFromClock(timestamp) ? "@now" : "@" + seconds.toPlainString();
    }

    /** {@code headers} is empty, or has pairs {@code NAME:VALUE} with commas between them. */
    ProducerRecord<String, String> record(TopicPartition partition, String word, String headers) {
        var parts = word.split("[:@]");
        long timestamp = timestamp(Integer.parseInt(parts[2]));
        var record = new ProducerRecord<>(
                partition.topic(), partition.partition(), timestamp, expand(parts[0]), expand(parts[1]));
        for (var header : headers.isEmpty() ? new String[0] : headers.split(",")) {
            var pair = header.split(":", 2);
            var value = expand(pair[1]);
            record.headers().add(expand(pair[0]), value == null ? null : value.getBytes(UTF_8));
        }
        return record;
    }

    /** The records of one partition. */
    String records(List<ConsumerRecord<String, String>> records) {
        var items = new ArrayList<String>();
        long appendedMs = 0;
        for (var record : records) {
            var item = new StringBuilder(abbreviate(record.key()) + ":" + abbreviate(record.value()));
            item.append(time(record.timestamp())).append('#').append(record.offset());
            if (record.timestampType() == TimestampType.LOG_APPEND_TIME) {
                item.append(record.timestamp() < appendedMs ? ",appended-earlier" : ",appended");
                appendedMs = record.timestamp();
            }
            for (var header : record.headers()) {
                var value = header.value() == null ? null : new String(header.value(), UTF_8);
                item.append(',').append(abbreviate(header.key())).append(':').append(abbreviate(value));
            }
            items.add(item.toString());
        }
        return list(items);
    }
}
