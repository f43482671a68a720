package phalanx.kafka.differential;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.KafkaException;

/** The steps of producers. A transaction begins with the first step that needs one. */
final class Producers {
    /** The most that Kafka allows by default, so that no transaction times out unless a program wants it. */
    private static final int TRANSACTION_MS = 900_000;
    private static final long BUFFER_BYTES = 32 << 20;

    private final Clients clients;
    private final Topics topics;
    private final Transactions transactions;
    private final Notation notation;
    private final Map<String, KafkaProducer<String, String>> producers = new HashMap<>();
    /** The transactional id of each producer that has one. */
    private final Map<String, String> ids = new HashMap<>();
    private final Set<String> inTransaction = new HashSet<>();
    /** The producer whose markers may still be on their way, or null. */
    private String ending;

    Producers(Clients clients, Topics topics, Transactions transactions, Notation notation) {
        this.clients = clients;
        this.topics = topics;
        this.transactions = transactions;
        this.notation = notation;
    }

    /** {@code producer NAME [id=ID] [timeout=MS] [idempotent=false] [acks=1] [codec=CODEC] [batch=BYTES]} */
    String start(Step step) {
        var name = step.word(0);
        Step.skipUnless(!producers.containsKey(name));
        var config = new HashMap<String, Object>();
        config.put("enable.idempotence", step.option("idempotent", "true"));
        config.put("acks", step.option("acks", "all"));
        config.put("compression.type", step.option("codec", "none"));
        config.put("batch.size", step.option("batch", 16_384));
        config.put("buffer.memory", BUFFER_BYTES);
        var id = step.options().get("id");
        if (id != null) {
            ids.put(name, id);
            config.put("transactional.id", transactions.name(id));
            config.put("transaction.timeout.ms", step.option("timeout", TRANSACTION_MS));
        }
        producers.put(name, clients.producer(config));
        if (id != null) {
            producers.get(name).initTransactions();
            transactions.add(id);
        }
        return Run.OK;
    }

    /** {@code send PRODUCER PARTITION RECORD... [headers=HEADERS] [copies=COUNT]} sends one batch. */
    String send(Step step) throws Exception {
        var partition = topics.partition(step.word(1));
        var producer = begin(step.word(0));
        var sends = new ArrayList<Future<RecordMetadata>>();
        for (var word : step.words().subList(2, step.words().size())) {
            var record = notation.record(partition, word, step.option("headers", ""));
            for (int left = step.option("copies", 1); left > 0; left--) {
                sends.add(producer.send(record));
            }
        }
        producer.flush();
        var outcomes = new ArrayList<String>();
        var hasFailed = false;
        for (var send : sends) {
            try {
                var sent = send.get();
                outcomes.add(notation.time(sent.timestamp()) + "#" + sent.offset());
            } catch (ExecutionException error) {
                outcomes.add(Notation.error(error));
                hasFailed = true;
            }
        }
        if (hasFailed) {
            // The client reports a failure, then changes the transaction's state, then frees the batch.
            var freeBytes = Clients.metric(producer.metrics(), "buffer-available-bytes");
            Await.until("the client has freed the batch", () -> freeBytes.getAsDouble() >= BUFFER_BYTES);
        }
        return Notation.list(outcomes);
    }

    /** {@code send-offsets PRODUCER PARTITION OFFSET [note=STRING] [as=MEMBER] [generation=first]} */
    String sendOffsets(Step step, ConsumerGroupMetadata group) {
        Step.skipUnless(ids.containsKey(step.word(0)));
        var offset = new OffsetAndMetadata(step.number(2), Notation.expand(step.option("note", "")));
        var offsets = Map.of(topics.partition(step.word(1)), offset);
        begin(step.word(0)).sendOffsetsToTransaction(offsets, group);
        return Run.OK;
    }

    /** {@code commit|abort PRODUCER}. As in an application, an abort follows a commit that fails. */
    String end(Step step) {
        var name = step.word(0);
        Step.skipUnless(ids.containsKey(name));
        var producer = begin(name);
        ending = name;
        inTransaction.remove(name);
        if (step.verb().equals("abort")) {
            return attempt(producer::abortTransaction);
        }
        var outcome = attempt(producer::commitTransaction);
        return outcome.equals(Run.OK) ? outcome : outcome + ", abort: " + attempt(producer::abortTransaction);
    }

    /**
     * Kafka confirms the end of a transaction before it writes the markers. Only the same producer may go on
     * at once, because the server must put its next records after them.
     */
    void awaitMarkersBefore(Step step) throws Exception {
        if (ending != null && !(step.verb().equals("send") && step.word(0).equals(ending))) {
            transactions.awaitMarkers(ids.get(ending));
            ending = null;
        }
    }

    /** This aborts the transactions that are still open. */
    void close() {
        producers.values().forEach(producer -> producer.close(Clients.TIMEOUT));
    }

    private KafkaProducer<String, String> begin(String name) {
        Step.skipUnless(producers.containsKey(name));
        var producer = producers.get(name);
        if (ids.containsKey(name) && !inTransaction.contains(name)) {
            producer.beginTransaction();
            inTransaction.add(name);
        }
        return producer;
    }

    private static String attempt(Runnable call) {
        try {
            call.run();
            return Run.OK;
        } catch (KafkaException | IllegalStateException error) {
            return Notation.error(error);
        }
    }
}
