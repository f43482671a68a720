package phalanx.kafka.differential;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;

/** Makes a program from a seed. It sees no outcome, so a seed means the same for each server. */
final class Generator {
    /** Long enough for a few steps on a busy machine. Waiting for it takes no processor time. */
    private static final int SHORT_TRANSACTION_MS = 10_000;
    /** Valid and invalid ones. None makes a record expire or be compacted while a program runs. */
    private static final List<String> SETTINGS = List.of(
            "cleanup.policy=compact",
            "cleanup.policy=delete",
            "cleanup.policy=compact,delete",
            "cleanup.policy=",
            "cleanup.policy=never",
            "compression.type=gzip",
            "compression.type=uncompressed",
            "compression.type=zip",
            "delete.retention.ms=7200000",
            "delete.retention.ms=-1",
            "max.compaction.lag.ms=86400000",
            "max.message.bytes=2000",
            "max.message.bytes=many",
            "message.timestamp.after.max.ms=1000000",
            "message.timestamp.after.max.ms=9223372036854775807",
            "message.timestamp.before.max.ms=3600000",
            "message.timestamp.type=LogAppendTime",
            "message.timestamp.type=CreateTime",
            "min.cleanable.dirty.ratio=1.5",
            "min.compaction.lag.ms=172800000",
            "no.such.setting=1",
            "retention.bytes=1",
            "retention.ms=-1",
            "retention.ms=-2",
            "retention.ms=86400000",
            "segment.bytes=1048576");

    private final Draft draft;
    /** The newest producer of each transactional id. */
    private final Map<String, String> workers = new TreeMap<>();
    /** The producers that have probably a transaction open. */
    private final Set<String> open = new TreeSet<>();
    private final List<String> fenced = new ArrayList<>();
    private String plain;

    private Generator(long seed) {
        draft = new Draft(seed);
    }

    static List<Step> program(long seed, Theme theme) {
        var generator = new Generator(seed);
        Runnable writer = switch (theme) {
            case LOG -> generator::log;
            case TRANSACTIONS -> generator::transactions;
            case SETTINGS -> generator::settings;
            case GROUPS -> new GroupGenerator(generator.draft)::write;
            case TIMEOUTS -> generator::timeouts;
            case COMPACTION -> generator::compaction;
            case LARGE -> generator::large;
        };
        writer.run();
        return generator.draft.steps;
    }

    private void log() {
        topic("t");
        draft.send(plain());
        draft.repeat(6, 16, () -> {
            switch (draft.between(1, 20)) {
                case 1, 2, 3, 4, 5, 6 -> draft.send(plain());
                case 7, 8 -> deleteRecords();
                case 9, 10 -> groupOffsets();
                case 11 -> rareStep();
                default -> draft.queryPartition();
            }
        });
        draft.readAll(draft.isolation());
    }

    private void transactions() {
        topic("t");
        if (draft.chance(10)) {
            topic("u");
        }
        startWorkers();
        draft.repeat(6, 20, this::transactionStep);
        endTransactions();
        draft.readAll("committed");
        draft.add("committed");
    }

    private void transactionStep() {
        var id = draft.pick(workers.keySet());
        var isZombie = !fenced.isEmpty() && draft.chance(25);
        var worker = isZombie ? draft.pick(fenced) : workers.get(id);
        switch (draft.between(1, 30)) {
            case 1, 2, 3, 4, 5, 6, 7 -> sendInTransaction(worker, draft.partition());
            case 8, 9, 10, 11, 12 -> {
                if (!open.contains(worker) && draft.chance(90)) {
                    sendInTransaction(worker, draft.partition());
                }
                end(worker);
            }
            case 13, 14, 15 -> draft.send(plain());
            case 16, 17 -> sendOffsets(worker);
            case 18 -> fence(id);
            case 19 -> draft.add("describe-transaction", draft.chance(95) ? id : "unused");
            case 20 -> {
                var state = draft.pick("Ongoing", "Empty", "CompleteCommit", "CompleteAbort");
                draft.add("list-transactions", draft.maybe(50, "state=" + state));
            }
            case 21 -> groupOffsets();
            case 22 -> rareStep();
            default -> draft.queryPartition();
        }
    }

    private void settings() {
        draft.topic("t", 1, "");
        if (draft.chance(25)) {
            draft.add("topic u 1", draft.pick(SETTINGS), draft.pick(SETTINGS));
        }
        draft.repeat(2, 4, () -> {
            var setting = draft.pick(SETTINGS);
            if (draft.chance(15)) {
                var policy = "cleanup.policy=" + draft.pick("compact", "delete");
                draft.add("alter t", draft.pick("append", "subtract"), policy);
            } else {
                draft.add("alter t set", setting);
            }
            draft.send(plain());
            sendOddRecord(plain());
            switch (draft.between(1, 5)) {
                case 1 -> draft.add("alter t delete", setting.replaceFirst("=.*", "="));
                case 2 -> deleteRecords();
                default -> draft.queryPartition();
            }
        });
        draft.readAll(draft.isolation());
    }

    private void timeouts() {
        topic("t");
        var other = plain();
        var worker = draft.producer("id=x timeout=" + SHORT_TRANSACTION_MS);
        if (draft.chance(30)) {
            draft.send(worker);
            end(worker);
        }
        draft.send(worker);
        if (draft.chance(50)) {
            sendOffsets(worker);
        }
        draft.send(other);
        draft.add("time-out x");
        draft.repeat(0, 2, draft::queryPartition);
        switch (draft.between(1, 5)) {
            case 1 -> draft.send(worker);
            case 2 -> sendOffsets(worker);
            case 3 -> draft.add("commit", worker);
            case 4 -> draft.producer("id=x");
            default -> draft.add("describe-transaction x");
        }
        draft.add("abort", worker);
        draft.send(worker);
        end(worker);
        draft.readAll("committed");
        draft.add("committed");
    }

    private void compaction() {
        draft.topic("t", 2, "cleanup.policy=" + draft.pick("compact", "compact,delete"));
        startWorkers();
        draft.repeat(6, 16, () -> {
            var worker = draft.pick(workers.values());
            switch (draft.between(1, 5)) {
                case 1, 2 -> draft.send(plain());
                case 3, 4 -> sendInTransaction(worker, draft.partition());
                default -> end(worker);
            }
        });
        endTransactions();
        if (draft.chance(40)) {
            // The other partition shows when compaction has had its turn with a transaction still open.
            sendInTransaction(workers.get("x"), "t-0");
            draft.add("compact t");
            endTransactions();
        }
        draft.add("compact t");
    }

    private void large() {
        draft.topic("t", 1, draft.maybe(50, "cleanup.policy=compact"));
        var isTransactional = draft.chance(50);
        var producer = draft.producer("batch=1000000" + (isTransactional ? " id=x" : ""));
        draft.send(producer);
        // A large record goes alone. If it is rejected, the client may split a batch of two without end.
        draft.add("send", producer, "t-0", draft.pick(
                "a:v@-100 copies=17000",
                "a:v@-100 headers=h:*70000",
                "a:v@-100 headers=*70000:1",
                "*70000:v@-100",
                "a:*1040000@-100",
                "a:*1100000@-100"));
        draft.send(producer);
        draft.add("offset t-0", draft.isolation(), draft.time());
        if (isTransactional) {
            end(producer);
        }
        draft.readAll(draft.isolation());
    }

    private void topic(String name) {
        var policy = draft.maybe(35, "cleanup.policy=" + draft.pick("compact", "compact,delete"));
        var time = draft.maybe(12, "message.timestamp.type=LogAppendTime");
        var size = draft.maybe(15, "max.message.bytes=2000");
        draft.topic(name, draft.chance(70) ? 1 : 2, String.join(" ", policy, time, size));
    }

    private String plain() {
        if (plain == null || draft.chance(5)) {
            plain = draft.plainProducer();
        }
        return plain;
    }

    private void startWorkers() {
        for (var id : draft.chance(40) ? List.of("x", "y") : List.of("x")) {
            workers.put(id, draft.producer("id=" + id));
        }
    }

    private void fence(String id) {
        var old = workers.get(id);
        if (draft.chance(25)) {
            draft.add("fence", id);
            end(old);
        }
        fenced.add(old);
        workers.put(id, draft.producer("id=" + id));
    }

    private void sendInTransaction(String worker, String partition) {
        open.add(worker);
        draft.send(worker, partition);
    }

    private void sendOffsets(String worker) {
        open.add(worker);
        draft.add("send-offsets", worker, draft.partition(), draft.between(0, 99), draft.maybe(30, "note=n"));
    }

    private void end(String worker) {
        open.remove(worker);
        draft.add(draft.chance(60) ? "commit" : "abort", worker);
    }

    private void endTransactions() {
        List.copyOf(open).forEach(this::end);
    }

    private void deleteRecords() {
        var partition = draft.partition();
        draft.add("delete-records", partition, draft.chance(10) ? -1 : draft.offset(partition));
    }

    private void groupOffsets() {
        if (draft.chance(40)) {
            draft.add("set-offset", draft.partition(), draft.between(0, 99));
        }
        var note = draft.maybe(30, "note=" + draft.pick("n", "*4096", "*4097"));
        switch (draft.between(1, 8)) {
            case 1, 2, 3 -> draft.add("set-offset", draft.partition(), draft.between(0, 99), note);
            case 4, 5 -> draft.add("delete-offset", draft.partition());
            case 6 -> draft.add("delete-group");
            default -> draft.add("describe-group");
        }
        draft.add("committed");
    }

    private void rareStep() {
        switch (draft.between(1, 10)) {
            case 1, 2 -> draft.grow();
            case 3, 4, 5 -> {
                var producer = workers.isEmpty() ? plain() : draft.pick(workers.values());
                open.add(producer);
                sendOddRecord(producer);
            }
            case 6 -> draft.producer("id=z timeout=3600000");
            default -> deleteRecords();
        }
    }

    /** Some setting rejects each of these. */
    private void sendOddRecord(String producer) {
        var record = draft.pick("a:*3000@-100", "null:v@-100", "a:v@-7200", "a:v@3000", "a:v@7200");
        draft.add("send", producer, draft.partition(), record);
    }
}
