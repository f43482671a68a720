package phalanx.kafka.differential;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;

/** Writes the programs in which a group has members. */
final class GroupGenerator {
    private static final int MEMBERS_MAX = 3;

    private final Draft draft;
    /** The topic and the instance id of each member, as words of its step. */
    private final Map<String, String> members = new TreeMap<>();
    private final List<String> departed = new ArrayList<>();
    private final String[] protocols;
    private final int staticPercent;
    private String worker;

    GroupGenerator(Draft draft) {
        this.draft = draft;
        protocols = draft.pick("classic", "consumer", "classic consumer").split(" ");
        staticPercent = 50 * draft.between(0, 2);
    }

    void write() {
        draft.topic("t", draft.between(1, 3), "");
        var assignor = draft.maybe(50, "assignor=" + draft.pick("RoundRobin", "CooperativeSticky"));
        draft.add("group", draft.isolation(), draft.maybe(50, "reset=earliest"), assignor);
        var producer = draft.plainProducer();
        draft.send(producer);
        var first = join("t");
        if (draft.chance(15)) {
            // Only here is it certain that the first member has kept its partitions through a rebalance.
            draft.topic("u", 1, "");
            join("u");
            rewindInTransaction(first + " generation=first");
        }
        draft.repeat(2, 5, () -> {
            changeMembers();
            switch (draft.between(1, 10)) {
                case 1, 2, 3 -> draft.send(producer);
                case 4, 5 -> draft.add("poll");
                case 6 -> draft.send(worker());
                case 7 -> {
                    var isZombie = members.isEmpty() || !departed.isEmpty() && draft.chance(50);
                    rewindInTransaction(draft.pick(isZombie ? departed : members.keySet()));
                }
                case 8 -> draft.add(draft.pick("set-offset t-0 0", "delete-offset t-0", "delete-group"));
                default -> draft.add("describe-group");
            }
        });
        draft.send(producer);
        if (worker != null && draft.chance(70)) {
            draft.add(draft.pick("commit", "abort"), worker);
        }
        draft.add("poll");
        draft.add("committed");
    }

    private void changeMembers() {
        if (members.isEmpty() || members.size() < MEMBERS_MAX && draft.chance(30)) {
            join(draft.pick(draft.topics.keySet()));
            return;
        }
        var member = draft.pick(members.keySet());
        switch (draft.between(1, 10)) {
            case 1, 2, 3, 4 -> draft.add("restart", member, draft.pick(protocols));
            case 5, 6, 7 -> draft.grow();
            case 8, 9 -> {
                members.remove(member);
                departed.add(member);
                draft.add("leave", member);
            }
            default -> {
                // If the member is static, one of the two is turned away.
                var twin = draft.newName("c");
                members.put(twin, members.get(member));
                draft.add("join", twin, draft.pick(protocols), members.get(twin));
            }
        }
    }

    private String join(String topic) {
        var name = draft.newName("c");
        members.put(name, topic + draft.maybe(staticPercent, " instance=i-" + name));
        draft.add("join", name, draft.pick(protocols), members.get(name));
        return name;
    }

    /** The transaction ends at once, because members cannot fetch offsets while one is pending. */
    private void rewindInTransaction(String member) {
        draft.add("send-offsets", worker(), "t-0 0 as=" + member);
        draft.add(draft.pick("commit", "commit", "abort"), worker);
    }

    private String worker() {
        if (worker == null) {
            worker = draft.producer("id=x");
        }
        return worker;
    }
}
