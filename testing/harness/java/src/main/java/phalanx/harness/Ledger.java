package phalanx.harness;

import java.util.Collection;
import java.util.HashSet;
import java.util.List;
import java.util.concurrent.ConcurrentLinkedQueue;

/** What senders were confirmed and what consumers got, in order and with repeats. Any thread may add. */
public final class Ledger<T> {
    public final Collection<T> confirmed = new ConcurrentLinkedQueue<>();
    public final Collection<T> received = new ConcurrentLinkedQueue<>();

    /** Waits until so many more messages were confirmed, and as many more received. */
    public void waitForProgress(Workload sender, int count) throws Exception {
        sender.waitForMore(confirmed, count);
        sender.waitForMore(received, count);
    }

    /** Waits until each confirmed message was received. Stop the senders first, but not the consumers. */
    public void assertNothingLost() throws Exception {
        if (confirmed.isEmpty()) {
            throw new AssertionError("no message was confirmed");
        }
        try {
            Waiting.waitUntil("each confirmed message is received", () -> missing().isEmpty());
        } catch (AssertionError timeout) {
            throw new AssertionError("lost: " + missing(), timeout);
        }
    }

    private List<T> missing() {
        var seen = new HashSet<>(received);
        return confirmed.stream().filter(message -> !seen.contains(message)).toList();
    }
}
