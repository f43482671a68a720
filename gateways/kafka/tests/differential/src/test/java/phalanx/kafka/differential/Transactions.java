package phalanx.kafka.differential;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ListTransactionsOptions;
import org.apache.kafka.clients.admin.TransactionDescription;
import org.apache.kafka.clients.admin.TransactionState;
import org.apache.kafka.common.errors.UnsupportedVersionException;

/** The steps that look at transactions, or end them, from outside their producers. */
final class Transactions {
    private static final Set<TransactionState> ENDING = Set.of(
            TransactionState.PREPARE_COMMIT,
            TransactionState.PREPARE_ABORT,
            TransactionState.PREPARE_EPOCH_FENCE);

    private final Admin admin;
    private final String prefix;
    private final Topics topics;
    private final Notation notation;
    private final Set<String> ids = new TreeSet<>();
    private final Map<Long, String> owners = new HashMap<>();

    Transactions(Admin admin, String prefix, Topics topics, Notation notation) {
        this.admin = admin;
        this.prefix = prefix;
        this.topics = topics;
        this.notation = notation;
    }

    /** The server's name for a transactional id of the program. */
    String name(String id) {
        return prefix + id;
    }

    /** Notes that the server knows this id. */
    void add(String id) {
        ids.add(id);
    }

    /** {@code fence ID} */
    String fence(Step step) throws Exception {
        admin.fenceProducers(List.of(name(step.word(0)))).all().get();
        add(step.word(0));
        return Run.OK;
    }

    /** {@code time-out ID} waits until the server has aborted the open transaction. */
    String awaitTimeout(Step step) throws Exception {
        var id = step.word(0);
        Step.skipUnless(ids.contains(id) && description(id).transactionTimeoutMs() < Options.TIMEOUT_MS);
        Await.slowlyUntil("it has timed out", 0, () ->
                description(id).state() != TransactionState.ONGOING);
        awaitMarkers(id);
        return description(id).state().toString();
    }

    void awaitMarkers(String id) throws Exception {
        try {
            Await.until("the markers are written", () -> !ENDING.contains(description(id).state()));
        } catch (ExecutionException error) {
            // The releases of Phalanx without this request finish a transaction before they respond.
            if (!(error.getCause() instanceof UnsupportedVersionException)) {
                throw error;
            }
        }
    }

    /** {@code describe-transaction ID} */
    String describe(Step step) throws Exception {
        var found = description(step.word(0));
        return found.state()
                + " epoch=" + found.producerEpoch()
                + " timeout=" + found.transactionTimeoutMs()
                + " start" + notation.time(found.transactionStartTimeMs().orElse(-1))
                + " " + found.topicPartitions().stream().map(topics::word).sorted().toList();
    }

    /** {@code list-transactions [state=STATE]} lists those of this program. */
    String list(Step step) throws Exception {
        Step.skipUnless(!ids.isEmpty());
        findOwners();
        var options = new ListTransactionsOptions().filterProducerIds(owners.keySet());
        if (step.options().containsKey("state")) {
            options.filterStates(List.of(TransactionState.parse(step.options().get("state"))));
        }
        var listed = admin.listTransactions(options).all().get().stream().map(found ->
                found.transactionalId().replace(prefix, "")
                        + " producer=" + owners.get(found.producerId())
                        + " " + found.state());
        return listed.sorted().toList().toString();
    }

    /** {@code describe-producers PARTITION} */
    String describeProducers(Step step) throws Exception {
        var partition = topics.partition(step.word(0));
        var state = admin.describeProducers(List.of(partition)).partitionResult(partition).get();
        findOwners();
        var described = state.activeProducers().stream().map(found ->
                owners.getOrDefault(found.producerId(), "idempotent")
                        + " epoch=" + found.producerEpoch()
                        + " sequence=" + found.lastSequence()
                        + " last" + notation.time(found.lastTimestamp())
                        + " open#" + found.currentTransactionStartOffset().orElse(-1));
        return described.sorted().toList().toString();
    }

    /** Producer ids differ between runs, so outcomes have the transactional ids that own them. */
    private void findOwners() throws Exception {
        for (var id : ids) {
            if (!owners.containsValue(id)) {
                owners.put(description(id).producerId(), id);
            }
        }
    }

    private TransactionDescription description(String id) throws Exception {
        return admin.describeTransactions(List.of(name(id))).description(name(id)).get();
    }
}
