package phalanx.kafka.differential;

import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.Map;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ListOffsetsOptions;
import org.apache.kafka.clients.admin.ListOffsetsResult.ListOffsetsResultInfo;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.IsolationLevel;
import org.apache.kafka.common.TopicPartition;

/** The steps that read, search, trim and compact partitions. */
final class Partitions {
    static final String DELETED = "a deleted record";
    static final String BEFORE_START = " (before the start)";
    /** The key of the records that show how far compaction has come. */
    private static final String PROBE = "probe";
    private static final int SEGMENT_MS = 1;

    private final Clients clients;
    private final Topics topics;
    private final Notation notation;
    private final long beganNs = System.nanoTime();
    /** Until records may have been deleted, a read saves the request for the start. */
    private int start;

    Partitions(Clients clients, Topics topics, Notation notation) {
        this.clients = clients;
        this.topics = topics;
        this.notation = notation;
    }

    /** {@code read PARTITION committed|uncommitted [from=OFFSET]} */
    String read(Step step) throws Exception {
        var partition = topics.partition(step.word(0));
        var read = clients.reader(step.isolation()).read(partition, step.option("from", start));
        var end = showEnd(partition, read.end());
        return notation.records(read.records()) + " position#" + read.position() + " end" + end;
    }

    /** {@code offset PARTITION committed|uncommitted earliest|latest|max-timestamp|TIME} */
    String offset(Step step) throws Exception {
        var spec = switch (step.word(2)) {
            case "earliest" -> OffsetSpec.earliest();
            case "latest" -> OffsetSpec.latest();
            case "max-timestamp" -> OffsetSpec.maxTimestamp();
            default -> OffsetSpec.forTimestamp(notation.timestamp(step.number(2)));
        };
        var partition = topics.partition(step.word(0));
        var found = find(partition, spec, step.isolation());
        if (spec instanceof OffsetSpec.LatestSpec) {
            return notation.time(found.timestamp()) + showEnd(partition, found.offset());
        }
        if (start == Reader.FROM_START
                && found.timestamp() >= 0
                && found.offset() < find(partition, OffsetSpec.earliest(), step.isolation()).offset()) {
            return DELETED;
        }
        // Whether two batches or markers get the same millisecond is a matter of timing.
        var mayTie = spec instanceof OffsetSpec.MaxTimestampSpec && notation.isFromClock(found.timestamp());
        return notation.time(found.timestamp()) + (mayTie ? "" : "#" + found.offset());
    }

    /** {@code delete-records PARTITION OFFSET} */
    String deleteRecords(Step step) throws Exception {
        var partition = topics.partition(step.word(0));
        var request = Map.of(partition, RecordsToDelete.beforeOffset(step.number(1)));
        start = Reader.FROM_START;
        var deleted = clients.admin.deleteRecords(request).lowWatermarks().get(partition).get();
        return "start#" + deleted.lowWatermark();
    }

    /**
     * {@code compact TOPIC} gives what compaction leaves of each partition without an open transaction.
     *
     * <p>From then on the server compacts when it likes, so only this step can be relied on for reading.
     */
    String compact(Step step) throws Exception {
        var name = topics.name(step.word(0));
        var eager = Map.of("segment.ms", String.valueOf(SEGMENT_MS), "min.cleanable.dirty.ratio", "0");
        var config = topics.alter(name, AlterConfigOp.OpType.SET, eager);
        Step.skipUnless(config.get("cleanup.policy").value().contains("compact"));
        var probes = new LinkedHashMap<TopicPartition, Long>();
        try (var producer = clients.producer(Map.of())) {
            for (var partition : topics.partitions(name)) {
                long end = find(partition, OffsetSpec.latest(), IsolationLevel.READ_UNCOMMITTED).offset();
                if (end == find(partition, OffsetSpec.latest(), IsolationLevel.READ_COMMITTED).offset()) {
                    probes.put(partition, end);
                    sendProbes(producer, partition);
                }
            }
        }
        var reader = clients.reader(IsolationLevel.READ_COMMITTED);
        var outcome = new ArrayList<String>();
        // Phalanx postpones compaction by as long as a transaction was open, which a disturbance prolongs.
        long ageMs = (System.nanoTime() - beganNs) / 1_000_000;
        for (var partition : probes.keySet()) {
            long probe = probes.get(partition);
            Await.slowlyUntil("the partition is compacted", ageMs, () ->
                    reader.read(partition, probe).records().stream().allMatch(left -> left.offset() > probe));
            var records = reader.read(partition, Reader.FROM_START).records();
            records.removeIf(record -> PROBE.equals(record.key()));
            outcome.add(topics.word(partition) + ": " + notation.records(records));
        }
        return Notation.list(outcome);
    }

    /** The second replaces the first. The third begins a segment, since Kafka leaves the newest alone. */
    private static void sendProbes(KafkaProducer<String, String> producer, TopicPartition partition)
            throws Exception {
        for (int count = 0; count < 3; count++) {
            var record = new ProducerRecord<>(partition.topic(), partition.partition(), PROBE, "1");
            var sent = producer.send(record);
            producer.flush();
            long rollMs = sent.get().timestamp() + SEGMENT_MS;
            Await.until("the segment is old enough", () -> System.currentTimeMillis() > rollMs);
        }
    }

    /** An end among the deleted records is shown as the start, with a remark. */
    private String showEnd(TopicPartition partition, long end) throws Exception {
        long first = start;
        if (start == Reader.FROM_START) {
            first = find(partition, OffsetSpec.earliest(), IsolationLevel.READ_UNCOMMITTED).offset();
        }
        return end < first ? "#" + first + BEFORE_START : "#" + end;
    }

    private ListOffsetsResultInfo find(TopicPartition partition, OffsetSpec spec, IsolationLevel isolation)
            throws Exception {
        var options = new ListOffsetsOptions(isolation);
        return clients.admin.listOffsets(Map.of(partition, spec), options).partitionResult(partition).get();
    }
}
