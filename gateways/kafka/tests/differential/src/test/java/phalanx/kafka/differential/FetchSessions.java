package phalanx.kafka.differential;

import java.io.DataInputStream;
import java.io.DataOutputStream;
import java.io.IOException;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.message.FetchRequestData;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.FetchRequest;
import org.apache.kafka.common.requests.FetchResponse;
import org.apache.kafka.common.requests.RequestHeader;

/** Goes through the life of fetch sessions with single requests, since a consumer hides their errors. */
final class FetchSessions {
    private static final int WITH_NAMES = 12;
    private static final int WITH_IDS = 13;
    private static final String TOPIC = "fetch-sessions";

    private final List<String> outcomes = new ArrayList<>();
    private final Socket socket;
    private final Uuid topicId;
    private int version;
    private int sessionId;

    private FetchSessions(Socket socket, Uuid topicId) {
        this.socket = socket;
        this.topicId = topicId;
    }

    /** A line for each response. */
    static String outcomes(String address) throws Exception {
        var hostAndPort = address.split(":");
        try (var clients = new Clients(address);
                var producer = clients.producer(Map.of());
                var socket = new Socket(hostAndPort[0], Integer.parseInt(hostAndPort[1]))) {
            socket.setSoTimeout((int) Clients.TIMEOUT.toMillis());
            var created = clients.admin.createTopics(List.of(new NewTopic(TOPIC, 2, (short) 1)));
            var sessions = new FetchSessions(socket, created.topicId(TOPIC).get());
            for (int partition = 0; partition < 2; partition++) {
                var sent = producer.send(new ProducerRecord<>(TOPIC, partition, "key", "value"));
                producer.flush();
                sent.get();
            }
            sessions.run(WITH_NAMES, WITH_IDS);
            sessions.run(WITH_IDS, WITH_NAMES);
            clients.admin.deleteTopics(List.of(TOPIC)).all().get();
            return String.join("\n", sessions.outcomes);
        }
    }

    private void run(int usualVersion, int otherVersion) throws IOException {
        version = usualVersion;
        sessionId = 0;
        fetch("no session", 1, Map.of(0, 1));
        fetch("open", 0, Map.of(0, 1, 1, 1));
        fetch("unchanged", 1, Map.of());
        fetch("old epoch", 1, Map.of());
        fetch("negative epoch", -2, Map.of());
        version = otherVersion;
        fetch("other version", 2, Map.of());
        version = usualVersion;
        fetch("room for one", 2, Map.of(0, 0, 1, 0));
        fetch("next turn", 3, Map.of());
        fetch("forget", 4, Map.of(1, 1), 0);
        fetch("add again", 5, Map.of(0, 1));
        fetch("out of range", 6, Map.of(0, 9));
        fetch("error stays", 7, Map.of());
        fetch("error ends", 8, Map.of(0, 1));
        fetch("unknown partition", 9, Map.of(2, 0));
        fetch("forget all", 10, Map.of(), 0, 1, 2);
        fetch("ended", 11, Map.of());
        fetch("open empty", 0, Map.of());
        fetch("close", -1, Map.of(0, 1));
        fetch("closed", 1, Map.of());
    }

    private void fetch(String step, int epoch, Map<Integer, Integer> offsets, Integer... forgotten)
            throws IOException {
        var wanted = new FetchRequestData.FetchTopic().setTopic(TOPIC).setTopicId(topicId);
        for (int index : offsets.keySet().stream().sorted().toList()) {
            wanted.partitions().add(new FetchRequestData.FetchPartition()
                    .setPartition(index)
                    .setFetchOffset(offsets.get(index))
                    .setPartitionMaxBytes(1));
        }
        var unwanted = new FetchRequestData.ForgottenTopic().setTopic(TOPIC).setTopicId(topicId);
        var response = call(new FetchRequestData()
                .setSessionId(sessionId)
                .setSessionEpoch(epoch)
                .setMaxBytes(1)
                .setTopics(List.of(wanted))
                .setForgottenTopicsData(List.of(unwanted.setPartitions(List.of(forgotten)))));
        boolean hasSession = response.sessionId() != 0;
        if (hasSession) {
            sessionId = response.sessionId();
        }
        var partitions = response.data().responses().stream()
                .flatMap(topic -> topic.partitions().stream())
                .map(one -> one.partitionIndex() + (one.errorCode() != 0
                        ? " error=" + one.errorCode()
                        : " end=" + one.highWatermark() + " records=" + (FetchResponse.recordsSize(one) > 0)))
                .sorted()
                .toList();
        outcomes.add(step + ": " + response.error() + " session=" + hasSession + " " + partitions);
    }

    private FetchResponse call(FetchRequestData data) throws IOException {
        var header = new RequestHeader(ApiKeys.FETCH, (short) version, "differential", outcomes.size());
        var request = new FetchRequest(data, (short) version).serializeWithHeader(header);
        var output = new DataOutputStream(socket.getOutputStream());
        output.writeInt(request.remaining());
        output.write(request.array(), request.arrayOffset() + request.position(), request.remaining());
        var input = new DataInputStream(socket.getInputStream());
        var response = ByteBuffer.wrap(input.readNBytes(input.readInt()));
        return (FetchResponse) AbstractResponse.parseResponse(response, header);
    }
}
