package phalanx.kafka.differential;

import java.util.concurrent.Callable;
import java.util.concurrent.TimeoutException;

/** Waiting for a condition, with pauses that grow so that a long wait takes little processor time. */
final class Await {
    private static final long PAUSE_MS_MIN = 10;
    private static final long REBALANCE_PAUSE_MS_MIN = 25;
    private static final long PAUSE_MS_MAX = 1000;

    private Await() {
    }

    static void until(String what, Callable<Boolean> condition) throws Exception {
        until(what, PAUSE_MS_MIN, 0, condition);
    }

    /** For what takes a few heartbeats. */
    static void untilRebalanced(String what, Callable<Boolean> condition) throws Exception {
        until(what, REBALANCE_PAUSE_MS_MIN, 0, condition);
    }

    /** For what takes seconds, such as compaction, and may be postponed by up to {@code delayMs}. */
    static void slowlyUntil(String what, long delayMs, Callable<Boolean> condition) throws Exception {
        until(what, PAUSE_MS_MAX, delayMs, condition);
    }

    private static void until(String what, long pauseMsMin, long delayMs, Callable<Boolean> condition)
            throws Exception {
        long start = System.nanoTime();
        while (!condition.call()) {
            long waitedMs = (System.nanoTime() - start) / 1_000_000;
            if (waitedMs > Options.TIMEOUT_MS + delayMs) {
                throw new TimeoutException(what);
            }
            Thread.sleep(Math.min(pauseMsMin + waitedMs / 10, PAUSE_MS_MAX));
        }
    }
}
