package phalanx.kafka;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static phalanx.harness.Waiting.waitUntil;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.CooperativeStickyAssignor;
import org.apache.kafka.clients.consumer.RangeAssignor;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.GroupState;
import org.apache.kafka.common.GroupType;
import org.apache.kafka.common.TopicPartition;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInfo;
import org.junit.jupiter.api.extension.RegisterExtension;
import phalanx.harness.Cluster;
import phalanx.harness.Workload;

/** The members of a group restart one by one. No partition has two owners, and no record is skipped. */
@Tag("slow")
class GroupsTest {
    @RegisterExtension
    static final Cluster CLUSTER =
        new Cluster("kafka", 1, Brokers.NO_REBALANCE_DELAY, "consumer_heartbeat_interval_ms = 300");

    static final int MEMBERS = 3;

    final Admin admin = Brokers.admin(CLUSTER);
    final Producer<String, String> producer = Brokers.producer(CLUSTER, Map.of());
    final List<Workload> members = new ArrayList<>();
    final Map<TopicPartition, Integer> owners = new ConcurrentHashMap<>();
    final Set<String> unread = ConcurrentHashMap.newKeySet();
    final List<Throwable> failures = new CopyOnWriteArrayList<>();
    /** The name of the topic, and the id of the group. */
    String name;
    int partitions = 2 * MEMBERS;
    int sentCount;
    Class<?> assignor = RangeAssignor.class;
    boolean isStatic;

    @BeforeEach
    void createTopic(TestInfo test) throws Exception {
        name = test.getTestMethod().orElseThrow().getName();
        Brokers.create(admin, partitions, name);
    }

    @AfterEach
    void stopClients() throws Exception {
        try (admin; producer) {
            for (var member : members) {
                member.finish();
            }
        } finally {
            members.forEach(Workload::close);
        }
    }

    @Test
    void eagerMembersChangeTheirProtocolBothWays() throws Exception {
        startClassic();
        roll(GroupType.CONSUMER);
        roll(GroupType.CLASSIC);
    }

    @Test
    void cooperativeMembersChangeTheirProtocolBothWaysAndOutlastTheCoordinator() throws Exception {
        assignor = CooperativeStickyAssignor.class;
        startClassic();
        restart(0, GroupType.CONSUMER);
        check(GroupType.CONSUMER);
        int coordinator = Brokers.coordinator(admin);
        CLUSTER.kill(coordinator);
        addPartition(GroupType.CONSUMER);
        CLUSTER.restart(coordinator);
        roll(GroupType.CONSUMER);
        roll(GroupType.CLASSIC);
    }

    @Test
    void staticMembersChangeTheirProtocolBothWays() throws Exception {
        isStatic = true;
        startClassic();
        roll(GroupType.CONSUMER);
        roll(GroupType.CLASSIC);
    }

    @Test
    void restartedStaticMembersReadNewPartitions() throws Exception {
        isStatic = true;
        startClassic();
        for (int number = 0; number < MEMBERS; number++) {
            restart(number, GroupType.CLASSIC);
            check(GroupType.CLASSIC);
        }
        addPartition(GroupType.CLASSIC);
    }

    void startClassic() throws Exception {
        for (int number = 0; number < MEMBERS; number++) {
            members.add(start(number, GroupType.CLASSIC));
        }
        check(GroupType.CLASSIC);
    }

    void roll(GroupType protocol) throws Exception {
        for (int number = 0; number < MEMBERS; number++) {
            restart(number, protocol);
            check(number == MEMBERS - 1 ? protocol : GroupType.CONSUMER);
        }
    }

    void restart(int number, GroupType protocol) throws Exception {
        members.get(number).finish();
        members.set(number, start(number, protocol));
    }

    void addPartition(GroupType type) throws Exception {
        partitions++;
        admin.createPartitions(Map.of(name, NewPartitions.increaseTo(partitions))).all().get();
        check(type);
    }

    /** Sends to each partition while the group changes, and waits until it has settled and read all. */
    void check(GroupType type) throws Exception {
        for (int partition = 0; partition < partitions; partition++) {
            var value = Integer.toString(sentCount++);
            unread.add(value);
            producer.send(new ProducerRecord<>(name, partition, null, value)).get();
        }
        waitUntil("all members share a stable group of the type " + type, () -> {
            assertEquals(List.of(), failures);
            boolean isShared = owners.size() == partitions && Set.copyOf(owners.values()).size() == MEMBERS;
            return isShared && unread.isEmpty() && isStable(type);
        });
    }

    boolean isStable(GroupType type) throws Exception {
        var group = admin.describeConsumerGroups(List.of(name)).all().get().get(name);
        return group.type() == type && group.groupState() == GroupState.STABLE;
    }

    Workload start(int number, GroupType protocol) {
        var config = new HashMap<String, Object>();
        config.put("group.id", name);
        config.put("group.protocol", protocol.name());
        config.put("auto.offset.reset", "earliest");
        config.put("metadata.max.age.ms", 1000);
        if (protocol == GroupType.CLASSIC) {
            config.put("partition.assignment.strategy", assignor.getName());
            config.put("heartbeat.interval.ms", 300);
        }
        if (isStatic) {
            config.put("group.instance.id", "instance-" + number);
        }
        return new Workload(isStopping -> {
            try (var consumer = Brokers.consumer(CLUSTER, config)) {
                consumer.subscribe(List.of(name), new Ownership(number, owners));
                while (!isStopping.getAsBoolean()) {
                    consumer.poll(Duration.ofMillis(100)).forEach(record -> unread.remove(record.value()));
                }
            } catch (RuntimeException | AssertionError failure) {
                failures.add(failure);
                throw failure;
            }
        });
    }

    record Ownership(int member, Map<TopicPartition, Integer> owners) implements ConsumerRebalanceListener {
        @Override
        public void onPartitionsAssigned(Collection<TopicPartition> assigned) {
            assigned.forEach(partition -> assertNull(owners.put(partition, member), "owner of " + partition));
        }

        @Override
        public void onPartitionsRevoked(Collection<TopicPartition> revoked) {
            revoked.forEach(partition -> owners.remove(partition, member));
        }
    }
}
