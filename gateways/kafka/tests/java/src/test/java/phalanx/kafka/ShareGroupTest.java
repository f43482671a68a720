package phalanx.kafka;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.apache.kafka.clients.consumer.AcknowledgeType.ACCEPT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.REJECT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RELEASE;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RENEW;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static phalanx.harness.Waiting.waitUntil;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.GroupState;
import org.apache.kafka.common.errors.GroupIdNotFoundException;
import org.apache.kafka.common.errors.GroupNotEmptyException;
import org.apache.kafka.common.errors.InconsistentGroupProtocolException;
import org.apache.kafka.common.errors.InvalidRecordStateException;
import org.junit.jupiter.api.MethodOrderer;
import org.junit.jupiter.api.Order;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestMethodOrder;
import org.junit.jupiter.api.extension.RegisterExtension;
import phalanx.harness.Cluster;
import phalanx.harness.Waiting;

/** Share groups. Each expectation also holds for three brokers of Apache Kafka 4.4. */
@TestMethodOrder(MethodOrderer.OrderAnnotation.class)
class ShareGroupTest {
    @RegisterExtension
    static final Cluster CLUSTER =
        new Cluster("kafka", 2, "share_lock_duration_ms_min = 1000", "share_heartbeat_interval_ms = 500");

    @Test
    void membersSettleSingleRecordsOfACompressedBatch() throws Exception {
        try (var group = new ShareGroup(CLUSTER, "single", 6); var second = group.join(Map.of())) {
            try (var first = group.join(ShareGroup.recordLimit(4))) {
                assertEquals("0:1 1:1 2:1 3:1", first.poll());
                assertEquals("4:1 5:1", second.poll());
                assertNull(second.settle(ACCEPT));
                assertNull(first.settle(ACCEPT, RELEASE, REJECT, ACCEPT));
                group.awaitProgress(1, 1);
                assertEquals("1:2", first.poll());
            }
            assertEquals("1:3", second.poll());
            assertNull(second.settle(RENEW));
            assertEquals("1:3", second.poll());
            assertNull(second.settle(ACCEPT));
            group.awaitProgress(6, 0);
        }
    }

    @Test
    void anExpiredLockGoesToAnotherMember() throws Exception {
        try (var group = new ShareGroup(CLUSTER, "expiry", 1)) {
            group.set("share.record.lock.duration.ms", "1000");
            try (var slow = group.join(Map.of()); var other = group.join(Map.of())) {
                assertEquals("0:1", slow.poll());
                assertEquals("0:2", other.poll());
                assertInstanceOf(InvalidRecordStateException.class, slow.settle(ACCEPT));
            }
        }
    }

    @Test
    void recordsThatKeepFailingComeInSmallerPartsUntilTheirLimit() throws Exception {
        try (var group = new ShareGroup(CLUSTER, "poison", 4)) {
            group.set("share.delivery.count.limit", "4");
            try (var member = group.join(Map.of("max.poll.records", 2))) {
                var polls = "0:1 1:1 2:1 3:1, 0:2 1:2 2:2 3:2, 0:3 1:3, 0:4, 1:4, 2:3 3:3, 2:4, 3:4";
                for (var expected : polls.split(", ")) {
                    assertEquals(expected, member.poll());
                    assertNull(member.settle(RELEASE));
                }
            }
            group.awaitProgress(4, 0);
        }
    }

    @Test
    void deadLettersSayWhereTheyComeFromAndWhy() throws Exception {
        Map<String, Object> reading = Map.of("group.id", "reader", "auto.offset.reset", "earliest");
        try (var group = new ShareGroup(CLUSTER, "dead", 2);
            var reader = Brokers.consumer(CLUSTER, reading)) {
            var consent = Map.of("errors.deadletterqueue.group.enable", "true");
            var topic = new NewTopic("dlq.a", 1, (short) 3).configs(consent);
            group.admin.createTopics(List.of(topic)).all().get();
            group.set("errors.deadletterqueue.topic.name", "dlq.a");
            group.set("errors.deadletterqueue.copy.record.enable", "true");
            group.set("share.delivery.count.limit", "2");
            reader.subscribe(List.of("dlq.a"));
            var letters = new ArrayList<String>();
            try (var member = group.join(Map.of())) {
                assertEquals("0:1 1:1", member.poll());
                assertNull(member.settle(REJECT, RELEASE));
                assertEquals("1:2", member.poll());
                assertNull(member.settle(RELEASE));
                waitUntil("both dead letters have come", () -> {
                    for (var record : reader.poll(ShareGroup.POLL)) {
                        var text = new StringBuilder(record.key() + " " + record.value());
                        for (var header : record.headers()) {
                            text.append(header.key() + "=" + new String(header.value(), UTF_8));
                        }
                        letters.add(text.toString().replace("__dlq.errors.", " "));
                    }
                    return letters.size() >= 2;
                });
            }
            var form = "k%1$d v%1$d topic=dead partition=0 offset=%1$d group=dead"
                + " delivery.count=%2$d message=%3$s";
            var rejected = form.formatted(0, 1, "Offset rejected by client.");
            var exhausted = form.formatted(1, 2, "Offset delivery count exceeded the threshold.");
            assertEquals(List.of(rejected, exhausted), letters.stream().sorted().toList());
        }
    }

    @Test
    void anActiveGroupCannotBeChangedAndOtherGroupsCannotHaveItsId() throws Exception {
        try (var group = new ShareGroup(CLUSTER, "busy", 1); var member = group.join(Map.of())) {
            member.poll();
            var admin = group.admin;
            assertEquals(GroupState.STABLE, group.describe().groupState());
            var described = group.describe().members().iterator().next();
            assertEquals(Set.of(group.partition), described.assignment().topicPartitions());
            var start = Map.of(group.partition, 0L);
            fails(GroupNotEmptyException.class, admin.alterShareGroupOffsets("busy", start).all());
            fails(GroupNotEmptyException.class, admin.deleteShareGroupOffsets("busy", Set.of("busy")).all());
            fails(GroupNotEmptyException.class, admin.deleteShareGroups(List.of("busy")).all());

            var commit = Map.of(group.partition, new OffsetAndMetadata(0));
            fails(GroupIdNotFoundException.class, admin.alterConsumerGroupOffsets("busy", commit).all());
            fails(GroupIdNotFoundException.class, admin.describeConsumerGroups(List.of("busy")).all());
            try (var classic = Brokers.consumer(CLUSTER, Map.of("group.id", "busy"))) {
                classic.subscribe(List.of("busy"));
                assertThrows(InconsistentGroupProtocolException.class, () -> classic.poll(Waiting.TIMEOUT));
            }
            admin.alterConsumerGroupOffsets("plain", commit).all().get();
            fails(GroupIdNotFoundException.class, admin.alterShareGroupOffsets("plain", start).all());
            fails(GroupIdNotFoundException.class, admin.describeShareGroups(List.of("plain")).all());
        }
    }

    @Test
    void kafkasToolDescribesResetsAndDeletesAGroup() throws Exception {
        try (var group = new ShareGroup(CLUSTER, "tool", 5)) {
            prints("tool tool 0 2", "--reset-offsets --group tool --topic tool --to-offset 2 --execute");
            prints("tool tool 0 2 3", "--describe --group tool");
            try (var member = group.join(Map.of("client.id", "worker"))) {
                assertEquals("2:1 3:1 4:1", member.poll());
                prints("worker 1 tool:0", "--describe --members --group tool");
            }
            waitUntil("the member has left", () -> group.describe().members().isEmpty());
            prints("tool Empty", "--list --state");
            prints("tool Successful", "--delete-offsets --group tool --topic tool");
            prints("was successful", "--delete --group tool");
            fails(GroupIdNotFoundException.class, group.admin.describeShareGroups(List.of("tool")).all());
        }
    }

    /** The last test, because it leaves a node down. */
    @Test
    @Order(Integer.MAX_VALUE)
    void acknowledgementsAndCountsOutliveTheLeader() throws Exception {
        try (var group = new ShareGroup(CLUSTER, "kill", 4); var member = group.join(Map.of())) {
            assertEquals("0:1 1:1 2:1 3:1", member.poll());
            assertNull(member.settle(ACCEPT, RELEASE, ACCEPT, RELEASE));
            var topic = group.admin.describeTopics(List.of("kill")).allTopicNames().get().get("kill");
            CLUSTER.kill(topic.partitions().getFirst().leader().id());
            assertEquals("1:2 3:2", member.poll());
            assertNull(member.settle(ACCEPT));
            group.produce(4, 6);
            assertEquals("4:1 5:1", member.poll());
            assertNull(member.settle(ACCEPT));
            group.awaitProgress(6, 0);
            assertEquals(1, group.describe().members().size());
        }
    }

    static void fails(Class<? extends Throwable> expected, Future<?> call) {
        assertInstanceOf(expected, assertThrows(ExecutionException.class, call::get).getCause());
    }

    /** Runs what {@code kafka-share-groups.sh} runs. */
    static void prints(String expected, String arguments) throws Exception {
        new Tools(CLUSTER.address(1)).succeeds("consumer.group.ShareGroupCommand " + arguments, expected);
    }
}
