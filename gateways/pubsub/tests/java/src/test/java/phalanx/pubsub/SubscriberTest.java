package phalanx.pubsub;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static phalanx.harness.Waiting.waitUntil;

import com.google.api.core.ApiFutures;
import com.google.api.gax.batching.FlowControlSettings;
import com.google.cloud.pubsub.v1.AckReplyConsumerWithResponse;
import com.google.cloud.pubsub.v1.AckResponse;
import com.google.protobuf.ByteString;
import com.google.pubsub.v1.PubsubMessage;
import com.google.pubsub.v1.Subscription;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import phalanx.harness.Cluster;
import phalanx.harness.Ledger;

/** The manual's channel without TLS. */
class SubscriberTest {
    @RegisterExtension
    static final Cluster CLUSTER = new Cluster("pubsub", 1);

    @RegisterExtension
    final Running running = new Running();

    final Clients clients = Clients.withoutTls(CLUSTER.address(1));

    @Test
    void withOnlyALimitOnBytesAllArriveBeforeTheFirstAck() throws Exception {
        var subscription = clients.create("unlimited", Subscription.newBuilder());
        var ledger = new Ledger<String>();
        ledger.confirmed.addAll(publish(subscription, 3000, 100));
        var limit = FlowControlSettings.newBuilder().setMaxOutstandingRequestBytes(100L << 20).build();
        running.start(clients
            .subscriber(subscription.getName(), (got, _) -> ledger.received.add(got.getMessageId()))
            .setFlowControlSettings(limit));
        ledger.assertNothingLost();
    }

    @Test
    void withExactlyOnceEachLateAckIsReportedAsInvalid() throws Exception {
        // More ids than an error can name on a channel with gRPC's default limit.
        int count = 200;
        var fields = Subscription.newBuilder().setEnableExactlyOnceDelivery(true);
        var subscription = clients.create("late", fields);
        publish(subscription, count, 1);
        var first = new ConcurrentHashMap<String, AckReplyConsumerWithResponse>();
        var repeated = ConcurrentHashMap.<String>newKeySet();
        var subscriber = clients.subscriber(subscription.getName(), (message, reply) -> {
            if (first.putIfAbsent(message.getMessageId(), reply) != null) {
                repeated.add(message.getMessageId());
            }
        });
        running.start(subscriber
            .setMaxAckExtensionPeriodDuration(Duration.ZERO)
            .setMinDurationPerAckExtensionDuration(Duration.ofSeconds(9))
            .setMaxDurationPerAckExtensionDuration(Duration.ofSeconds(10)));
        waitUntil("each first lease is over", () -> repeated.size() == count);

        var responses = first.values().stream().map(AckReplyConsumerWithResponse::ack).toList();
        assertEquals(Collections.nCopies(count, AckResponse.INVALID), ApiFutures.allAsList(responses).get());
    }

    /** Returns the messages' ids. */
    private List<String> publish(Subscription subscription, int count, int bytes) throws Exception {
        var message = PubsubMessage.newBuilder().setData(ByteString.copyFrom(new byte[bytes])).build();
        var publisher = clients.publisher(subscription.getTopic());
        try {
            var ids = Stream.generate(() -> publisher.publish(message)).limit(count).toList();
            return ApiFutures.allAsList(ids).get();
        } finally {
            publisher.shutdown();
        }
    }
}
