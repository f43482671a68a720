package phalanx.kafka.differential;

import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.common.KafkaException;

/**
 * One program on one server, under names of its own.
 *
 * <p>A step begins only when the server has finished what earlier steps set off. Its outcome has nothing that
 * depends on timing or on random ids.
 */
final class Run {
    static final String OK = "ok";
    private static final AtomicLong COUNT = new AtomicLong();

    private final Topics topics;
    private final Partitions partitions;
    private final Transactions transactions;
    private final Producers producers;
    private final Group group;
    private final Members members;

    Run(Clients clients) {
        this(clients, "run" + COUNT.incrementAndGet() + "-");
    }

    Run(Clients clients, String prefix) {
        var notation = new Notation();
        topics = new Topics(clients.admin, prefix);
        partitions = new Partitions(clients, topics, notation);
        transactions = new Transactions(clients.admin, prefix, topics, notation);
        producers = new Producers(clients, topics, transactions, notation);
        group = new Group(clients.admin, prefix, topics);
        members = new Members(clients, group, topics, notation);
    }

    static boolean hasTimedOut(String outcome) {
        return outcome.contains("TimeoutException");
    }

    String outcome(Step step) throws Exception {
        try {
            producers.awaitMarkersBefore(step);
            return take(step);
        } catch (Step.Skipped _) {
            return "skipped";
        } catch (TimeoutException error) {
            return "TimeoutException while waiting until " + error.getMessage() + members.states();
        } catch (ExecutionException | KafkaException | IllegalStateException error) {
            return Notation.error(error);
        }
    }

    /** Removes what the program has made, so that the servers do not slow down during a long run. */
    void cleanUp() {
        producers.close();
        members.close();
        group.discard();
        topics.discard();
    }

    private String take(Step step) throws Exception {
        return switch (step.verb()) {
            case "topic" -> topics.create(step);
            case "alter" -> topics.alter(step);
            case "grow" -> {
                Step.skipUnless(!members.mayLackLeader());
                topics.grow(step);
                yield members.settle();
            }
            case "read" -> partitions.read(step);
            case "offset" -> partitions.offset(step);
            case "delete-records" -> partitions.deleteRecords(step);
            case "compact" -> partitions.compact(step);
            case "producer" -> producers.start(step);
            case "send" -> producers.send(step);
            case "send-offsets" -> producers.sendOffsets(step, members.metadata(step));
            case "commit", "abort" -> producers.end(step);
            case "fence" -> transactions.fence(step);
            case "time-out" -> transactions.awaitTimeout(step);
            case "describe-transaction" -> transactions.describe(step);
            case "list-transactions" -> transactions.list(step);
            case "describe-producers" -> transactions.describeProducers(step);
            case "committed" -> group.committed();
            case "set-offset" -> group.setOffset(step);
            case "delete-offset" -> group.deleteOffset(step);
            case "describe-group" -> group.describe();
            case "delete-group" -> group.delete();
            case "group" -> members.configure(step);
            case "join" -> members.join(step);
            case "restart" -> members.restart(step);
            case "leave" -> members.leave(step);
            case "poll" -> members.poll();
            default -> throw new IllegalArgumentException("unknown verb in: " + step);
        };
    }
}
