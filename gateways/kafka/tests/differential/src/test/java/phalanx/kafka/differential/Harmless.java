package phalanx.kafka.differential;

import java.util.Optional;
import java.util.function.Predicate;
import java.util.stream.Stream;

/** The differences that are counted, but fail no run. The manual has the same list. */
enum Harmless {
    /** Phalanx keeps the offsets of groups in no topic, so a transaction cannot name that partition. */
    NO_OFFSETS_TOPIC(difference -> difference.step().verb().equals("describe-transaction")
            && difference.kafka().replaceFirst("__consumer_offsets-0(, )?", "").equals(difference.phalanx())),
    /** Phalanx rebalances a group that becomes classic again. Without that, Kafka misses new partitions. */
    REBALANCE_AFTER_DOWNGRADE(difference -> difference.kafka().equals(
            difference.phalanx().replace(Members.REBALANCED, "") + Members.DOWNGRADED)),
    /** Kafka names a deleted record until its segment is removed. Phalanx looks only at those that remain. */
    MAX_TIMESTAMP_OF_DELETED_RECORD(difference -> difference.step().words().contains("max-timestamp")
            && difference.kafka().equals(Partitions.DELETED)
            && difference.phalanx().matches("@now|@none#-1|@-?\\d+#\\d+"));

    private final Predicate<Difference> test;

    Harmless(Predicate<Difference> test) {
        this.test = test;
    }

    static Optional<Harmless> of(Difference difference) {
        return Stream.of(values()).filter(harmless -> harmless.test.test(difference)).findFirst();
    }
}
