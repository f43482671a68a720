package phalanx.kafka.differential;

import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Predicate;
import org.apache.kafka.clients.consumer.CloseOptions.GroupMembershipOperation;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.common.GroupState;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;

/**
 * The steps of a group's members.
 *
 * <p>Which member gets which partition depends on random ids. So an outcome has only the sizes of the
 * assignments, and what the group as a whole has read.
 */
final class Members {
    static final String REBALANCED = " in a new generation";
    static final String DOWNGRADED = " classic again without a rebalance";
    private static final int HEARTBEAT_MS = 500;
    /** The leader of a classic group finds new partitions only when it refreshes its metadata. */
    private static final int METADATA_AGE_MS = 1000;
    /** A consumer needs a poll each to ask for metadata, to receive it, and to act on it. One is spare. */
    private static final int REFRESH_POLLS = 4;

    private final Clients clients;
    private final Group group;
    private final Topics topics;
    private final Notation notation;
    private final Map<String, Member> members = new TreeMap<>();
    /** What each member knew after its first rebalance and after its last, also if it has left since. */
    private final Map<String, ConsumerGroupMetadata> firstMetadata = new HashMap<>();
    private final Map<String, ConsumerGroupMetadata> lastMetadata = new HashMap<>();
    /** The topics that members have had since the group was last stable. */
    private final Set<String> subscribed = new HashSet<>();
    private Step settings = Step.parse("group uncommitted");
    /** The latest generation that had a member of the consumer protocol. */
    private int consumerGeneration = -1;

    Members(Clients clients, Group group, Topics topics, Notation notation) {
        this.clients = clients;
        this.group = group;
        this.topics = topics;
        this.notation = notation;
    }

    /** {@code group committed|uncommitted [reset=earliest] [assignor=NAME]} applies to later members. */
    String configure(Step step) {
        settings = step;
        return Run.OK;
    }

    /** {@code join MEMBER classic|consumer TOPIC [instance=ID]} */
    String join(Step step) throws Exception {
        Step.skipUnless(!members.containsKey(step.word(0)));
        start(step.word(0), step.word(1), topics.name(step.word(2)), step.options().get("instance"));
        return settle();
    }

    /** {@code restart MEMBER classic|consumer} also tells whether a static member has caused a rebalance. */
    String restart(Step step) throws Exception {
        var name = step.word(0);
        var old = stop(name);
        int generation = lastMetadata.get(name).generationId();
        if (old.instance == null) {
            // Otherwise the join would race with the rebalance that the departure has set off.
            settle();
        }
        start(name, step.word(1), old.topic, old.instance);
        var outcome = settle();
        var hasRebalanced = old.instance != null && lastMetadata.get(name).generationId() != generation;
        return hasRebalanced ? outcome + REBALANCED : outcome;
    }

    /** {@code leave MEMBER}. An administrator removes a static member, which does not leave by itself. */
    String leave(Step step) throws Exception {
        var old = stop(step.word(0));
        if (old.instance != null) {
            group.removeStaticMember(old.instance);
        }
        return settle();
    }

    /** {@code poll} lets all members read to the end and commit. */
    String poll() throws Exception {
        var read = new TreeMap<String, List<ConsumerRecord<String, String>>>();
        for (var member : members.values()) {
            for (var record : member.consume()) {
                var partition = topics.word(record.topic()) + "-" + record.partition();
                read.computeIfAbsent(partition, _ -> new ArrayList<>()).add(record);
            }
        }
        var outcome = new ArrayList<String>();
        read.forEach((partition, records) -> outcome.add(partition + ": " + notation.records(records)));
        return Notation.list(outcome);
    }

    /** In whose name a step sends offsets. The deprecated constructor saves starting a consumer. */
    @SuppressWarnings("removal")
    ConsumerGroupMetadata metadata(Step step) {
        var name = step.options().get("as");
        if (name == null) {
            return new ConsumerGroupMetadata(group.use());
        }
        Step.skipUnless(firstMetadata.containsKey(name));
        return (step.option("generation", "last").equals("first") ? firstMetadata : lastMetadata).get(name);
    }

    /**
     * When a static member's restart makes a group classic again, Kafka does not rebalance. Until it does,
     * no member may know that it has to watch for new partitions, and those then get no owner.
     */
    boolean mayLackLeader() {
        Predicate<Member> isDowngraded = each -> each.isClassic && each.generation() == consumerGeneration;
        return !members.isEmpty() && members.values().stream().allMatch(isDowngraded);
    }

    /** Polls until the rebalance is over. A member that gets an error is closed. */
    String settle() throws Exception {
        var outcome = new ArrayList<String>();
        // When a topic loses its last member, a classic leader rebalances once more with its next metadata.
        var abandoned = new HashSet<>(subscribed);
        members.values().forEach(member -> abandoned.remove(member.topic));
        subscribed.removeAll(abandoned);
        var quietPolls = new AtomicInteger();
        Await.untilRebalanced("the group is stable with one owner for each partition", () -> {
            for (var name : List.copyOf(members.keySet())) {
                try {
                    members.get(name).consumer.poll(Duration.ZERO);
                } catch (KafkaException error) {
                    outcome.add(name + ":" + Notation.error(error));
                    members.remove(name).close(GroupMembershipOperation.DEFAULT);
                }
            }
            if (members.isEmpty()) {
                return true;
            }
            if (!membersAgree() || !serverAgrees()) {
                quietPolls.set(0);
                return false;
            }
            var classic = members.values().stream().filter(member -> member.isClassic).toList();
            int wantedPolls = abandoned.isEmpty() ? 1 : REFRESH_POLLS;
            if (classic.isEmpty() || quietPolls.incrementAndGet() > wantedPolls) {
                return true;
            }
            classic.forEach(Member::awaitResponses);
            Thread.sleep(abandoned.isEmpty() ? 0 : METADATA_AGE_MS);
            return false;
        });
        Set<TopicPartition> committed = members.isEmpty() ? Set.of() : group.offsets().keySet();
        members.forEach((name, member) -> {
            // Without an offset, where a partition is read from would depend on whether it moves later.
            member.commitExcept(committed);
            firstMetadata.putIfAbsent(name, member.consumer.groupMetadata());
            lastMetadata.put(name, member.consumer.groupMetadata());
            if (!member.isClassic) {
                consumerGeneration = member.generation();
            }
            outcome.add(topics.word(member.topic) + "*" + member.consumer.assignment().size());
        });
        return "members " + outcome.stream().sorted().toList() + (mayLackLeader() ? DOWNGRADED : "");
    }

    /** What each member knows, to explain a wait in vain. */
    String states() {
        return members.isEmpty() ? "" : " " + topics.word(members);
    }

    void close() {
        members.values().forEach(member -> member.close(GroupMembershipOperation.LEAVE_GROUP));
    }

    private void start(String name, String protocol, String topic, String instance) {
        var config = new HashMap<String, Object>();
        config.put("client.id", group.use() + "-" + name);
        config.put("group.id", group.use());
        config.put("group.protocol", protocol);
        config.put("isolation.level", settings.isolation().toString());
        config.put("auto.offset.reset", settings.option("reset", "latest"));
        // A waiting fetch holds up the next request on its connection.
        config.put("fetch.max.wait.ms", 100);
        // The background threads wake up this often.
        config.put("retry.backoff.ms", 250);
        if (instance != null) {
            config.put("group.instance.id", instance);
        }
        if (protocol.equals("classic")) {
            var assignor = settings.option("assignor", "Range") + "Assignor";
            config.put("partition.assignment.strategy", "org.apache.kafka.clients.consumer." + assignor);
            config.put("heartbeat.interval.ms", HEARTBEAT_MS);
            config.put("metadata.max.age.ms", METADATA_AGE_MS);
        }
        subscribed.add(topic);
        members.put(name, new Member(clients, config, topic));
    }

    private Member stop(String name) {
        Step.skipUnless(members.containsKey(name) && lastMetadata.containsKey(name));
        var member = members.remove(name);
        if (!member.close(GroupMembershipOperation.DEFAULT)) {
            throw new KafkaException("the member has not closed cleanly");
        }
        return member;
    }

    private boolean membersAgree() {
        var wanted = new HashSet<TopicPartition>();
        var owned = new ArrayList<TopicPartition>();
        for (var member : members.values()) {
            wanted.addAll(topics.partitions(member.topic));
            owned.addAll(member.consumer.assignment());
        }
        return owned.size() == wanted.size()
                && owned.containsAll(wanted)
                && members.values().stream().allMatch(Member::hasJoined)
                && members.values().stream().map(Member::generation).distinct().count() == 1;
    }

    private boolean serverAgrees() throws Exception {
        var description = group.description();
        var described = description.members();
        return description.groupState() == GroupState.STABLE
                && described.size() == members.size()
                && members.values().stream().allMatch(each -> described.stream().anyMatch(each::agreesWith));
    }
}
