package phalanx.kafka.differential;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.TreeMap;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ConsumerGroupDescription;
import org.apache.kafka.clients.admin.MemberToRemove;
import org.apache.kafka.clients.admin.RemoveMembersFromConsumerGroupOptions;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.TopicPartition;

/** The steps that administer the one group of a program. */
final class Group {
    private final Admin admin;
    private final String id;
    private final Topics topics;
    private boolean mayExist;

    Group(Admin admin, String prefix, Topics topics) {
        this.admin = admin;
        this.id = prefix + "group";
        this.topics = topics;
    }

    /** The id, for a request that may create the group. */
    String use() {
        mayExist = true;
        return id;
    }

    /** {@code committed} gives the offsets, and does not wait for those in open transactions. */
    String committed() throws Exception {
        var shown = new TreeMap<String, String>();
        offsets().forEach((partition, offset) -> shown.put(
                topics.word(partition),
                "#" + offset.offset() + ":" + Notation.abbreviate(offset.metadata())));
        return shown.toString();
    }

    Map<TopicPartition, OffsetAndMetadata> offsets() throws Exception {
        var offsets = new HashMap<>(admin.listConsumerGroupOffsets(id).partitionsToOffsetAndMetadata().get());
        offsets.values().removeIf(Objects::isNull);
        return offsets;
    }

    /** {@code set-offset PARTITION OFFSET [note=STRING]} */
    String setOffset(Step step) throws Exception {
        var offset = new OffsetAndMetadata(step.number(1), Notation.expand(step.option("note", "")));
        admin.alterConsumerGroupOffsets(use(), Map.of(topics.partition(step.word(0)), offset)).all().get();
        return Run.OK;
    }

    /** {@code delete-offset PARTITION} */
    String deleteOffset(Step step) throws Exception {
        admin.deleteConsumerGroupOffsets(id, Set.of(topics.partition(step.word(0)))).all().get();
        return Run.OK;
    }

    /** {@code describe-group} */
    String describe() throws Exception {
        var group = description();
        var members = group.members().stream().map(member ->
                topics.word(member.clientId())
                        + member.groupInstanceId().map(instance -> " instance=" + instance).orElse("")
                        + member.upgraded().map(upgraded -> " upgraded=" + upgraded).orElse(""));
        return group.type()
                + " " + group.groupState()
                + " simple=" + group.isSimpleConsumerGroup()
                + " assignor=" + group.partitionAssignor()
                + " " + members.sorted().toList();
    }

    ConsumerGroupDescription description() throws Exception {
        return admin.describeConsumerGroups(List.of(id)).describedGroups().get(id).get();
    }

    void removeStaticMember(String instance) throws Exception {
        var options = new RemoveMembersFromConsumerGroupOptions(List.of(new MemberToRemove(instance)));
        admin.removeMembersFromConsumerGroup(id, options).all().get();
    }

    /** {@code delete-group} */
    String delete() throws Exception {
        admin.deleteConsumerGroups(List.of(id)).all().get();
        return Run.OK;
    }

    /** Deletes the group in the background. */
    void discard() {
        if (mayExist) {
            admin.deleteConsumerGroups(List.of(id));
        }
    }
}
