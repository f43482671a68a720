package phalanx.harness;

import java.util.Collection;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;

/** A client that works in its own thread while the test kills nodes. Its error fails the test. */
public final class Workload implements AutoCloseable {
    /** What the client does. It finishes its work and returns once {@code isStopping} is true. */
    public interface Client {
        void run(BooleanSupplier isStopping) throws Exception;
    }

    private final FutureTask<Void> task;
    private volatile boolean isStopping;

    /** Starts the client. */
    public Workload(Client client) {
        task = new FutureTask<>(() -> {
            client.run(() -> isStopping);
            return null;
        });
        var thread = new Thread(task, "workload");
        thread.setDaemon(true);
        thread.start();
    }

    /** Waits until the client has added so many more to these events. It must still be running. */
    public void waitForMore(Collection<?> events, int count) throws Exception {
        int wanted = events.size() + count;
        Waiting.waitUntil("the client has got to " + wanted, () -> {
            if (task.isDone()) {
                task.get();
                throw new AssertionError("the client ended early");
            }
            return events.size() >= wanted;
        });
    }

    /** Tells the client to stop, and waits until it has returned. */
    public void finish() throws Exception {
        isStopping = true;
        task.get(Waiting.TIMEOUT.toSeconds(), TimeUnit.SECONDS);
    }

    /** Interrupts a client that a failed test has left running. */
    @Override
    public void close() {
        isStopping = true;
        task.cancel(true);
    }
}
