package phalanx.harness;

import java.time.Duration;
import java.util.concurrent.Callable;

/** Waiting for a condition. */
public final class Waiting {
    /** Time limit for each wait. It only keeps a broken run from going on for ever. */
    public static final Duration TIMEOUT = Duration.ofSeconds(120);
    private static final long PAUSE_MS = 50;

    private Waiting() {
    }

    public static void waitUntil(String what, Callable<Boolean> condition) throws Exception {
        waitUntil(what, condition, TIMEOUT);
    }

    public static void waitUntil(String what, Callable<Boolean> condition, Duration timeout)
            throws Exception {
        long start = System.nanoTime();
        while (!condition.call()) {
            if (System.nanoTime() - start > timeout.toNanos()) {
                throw new AssertionError("waited " + timeout.toSeconds() + " s in vain until " + what);
            }
            Thread.sleep(PAUSE_MS);
        }
    }
}
