package phalanx.servicebus;

import java.util.ArrayList;
import java.util.Collections;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import phalanx.harness.Cluster;
import phalanx.harness.Ledger;
import phalanx.harness.Workload;

/** Kills the node that both serves the clients and leads their entity. */
final class Failover {
    /** Short locks, so that what the killed node had locked returns soon, and never becomes a dead letter. */
    static final String PROPERTIES =
        "<LockDuration>PT10S</LockDuration><MaxDeliveryCount>1000</MaxDeliveryCount>";
    private static final int MESSAGES_PER_PHASE = 10;
    private static final long SEND_PAUSE_MS = 50;

    final Ledger<String> ledger = new Ledger<>();
    /** A load balancer that prefers the node to be killed. */
    final String address;
    private final Cluster cluster;
    private final int victim;

    Failover(Cluster cluster, String queue) {
        this.cluster = cluster;
        victim = cluster.leader(queue);
        var nodes = new ArrayList<>(Cluster.NODES);
        Collections.swap(nodes, 0, nodes.indexOf(victim));
        address = cluster.startBalancer(nodes);
    }

    /** Sends before, during and after the kill. The consumers must be running. */
    void run(Consumer<String> send) throws Exception {
        try (var sender = new Workload(isStopping -> sendUntil(isStopping, send))) {
            ledger.waitForProgress(sender, MESSAGES_PER_PHASE);
            cluster.kill(victim);
            try {
                ledger.waitForProgress(sender, MESSAGES_PER_PHASE);
                sender.finish();
                ledger.assertNothingLost();
            } finally {
                cluster.restart(victim);
            }
        }
    }

    private void sendUntil(BooleanSupplier isStopping, Consumer<String> send) throws InterruptedException {
        for (int number = 0; !isStopping.getAsBoolean(); number++) {
            var text = "order " + number;
            try {
                send.accept(text);
                ledger.confirmed.add(text);
            } catch (RuntimeException error) {
                System.err.println(text + " was not confirmed: " + error);
            }
            Thread.sleep(SEND_PAUSE_MS);
        }
    }
}
