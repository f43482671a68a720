package phalanx.kafka.differential;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.admin.MemberDescription;
import org.apache.kafka.clients.consumer.CloseOptions;
import org.apache.kafka.clients.consumer.CloseOptions.GroupMembershipOperation;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;

/** A consumer in a group. Its partitions are paused except in {@link #consume}. */
final class Member implements ConsumerRebalanceListener {
    private static final Duration POLL = Duration.ofMillis(200);

    final KafkaConsumer<String, String> consumer;
    final String topic;
    /** Null unless the member is static. */
    final String instance;
    final boolean isClassic;
    /** The generation of the latest assignment. */
    private int assignedGeneration = -1;

    Member(Clients clients, Map<String, Object> config, String topic) {
        this.topic = topic;
        instance = (String) config.get("group.instance.id");
        isClassic = config.get("group.protocol").equals("classic");
        consumer = clients.consumer(config);
        if (!isClassic) {
            Throttle.attach(consumer);
        }
        consumer.subscribe(List.of(topic), this);
    }

    @Override
    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
        consumer.pause(partitions);
        assignedGeneration = generation();
    }

    @Override
    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
        // All that was consumed is committed already.
    }

    @Override
    public String toString() {
        return consumer.assignment() + (hasJoined() ? " in" : " joining") + " generation " + generation();
    }

    /** With the consumer protocol, this is the member's epoch. */
    int generation() {
        return consumer.groupMetadata().generationId();
    }

    boolean hasJoined() {
        return generation() > 0 && (!isClassic || assignedGeneration == generation());
    }

    boolean agreesWith(MemberDescription described) {
        return described.consumerId().equals(consumer.groupMetadata().memberId())
                && described.assignment().topicPartitions().equals(consumer.assignment())
                && described.memberEpoch().orElse(generation()) == generation();
    }

    /**
     * Makes a round trip to the coordinator, so that the next poll ends a rebalance that is over there. Until
     * then, a cooperative member shows its earlier generation.
     */
    void awaitResponses() {
        committed(Set.of(new TopicPartition(topic, 0)));
    }

    /** Commits the position of each partition but these. */
    void commitExcept(Set<TopicPartition> committed) {
        var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
        for (var partition : consumer.assignment()) {
            if (!committed.contains(partition)) {
                offsets.put(partition, new OffsetAndMetadata(consumer.position(partition)));
            }
        }
        consumer.commitSync(offsets);
    }

    /** Reads its partitions from the committed offsets to their ends, and commits. */
    List<ConsumerRecord<String, String>> consume() throws Exception {
        var partitions = consumer.assignment();
        committed(partitions).forEach((partition, offset) -> {
            if (offset != null) {
                consumer.seek(partition, offset.offset());
            }
        });
        var ends = new HashMap<>(consumer.endOffsets(partitions));
        var records = new ArrayList<ConsumerRecord<String, String>>();
        consumer.resume(partitions);
        Await.until("the ends are read", () -> {
            ends.entrySet().removeIf(end -> consumer.position(end.getKey()) >= end.getValue());
            if (!ends.isEmpty()) {
                consumer.poll(POLL).forEach(records::add);
            }
            return ends.isEmpty();
        });
        consumer.pause(partitions);
        commitExcept(Set.of());
        return records;
    }

    /** Returns false if the client has reported an error. */
    boolean close(GroupMembershipOperation operation) {
        try {
            consumer.close(CloseOptions.groupMembershipOperation(operation).withTimeout(Clients.TIMEOUT));
            return true;
        } catch (KafkaException _) {
            return false;
        }
    }

    /** A classic consumer first returns the response to an equal request that an earlier poll has left. */
    private Map<TopicPartition, OffsetAndMetadata> committed(Set<TopicPartition> partitions) {
        if (isClassic) {
            consumer.committed(partitions);
        }
        return consumer.committed(partitions);
    }
}
