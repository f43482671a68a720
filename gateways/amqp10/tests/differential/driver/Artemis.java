import java.util.Comparator;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.BooleanSupplier;
import org.apache.activemq.artemis.api.core.SimpleString;
import org.apache.activemq.artemis.core.config.impl.ConfigurationImpl;
import org.apache.activemq.artemis.core.filter.Filter;
import org.apache.activemq.artemis.core.filter.impl.FilterImpl;
import org.apache.activemq.artemis.core.server.ActiveMQServer;
import org.apache.activemq.artemis.core.server.ActiveMQServers;
import org.apache.activemq.artemis.core.server.Queue;
import org.apache.activemq.artemis.core.server.ServerConsumer;
import org.apache.activemq.artemis.core.settings.impl.AddressSettings;
import org.apache.activemq.artemis.protocol.amqp.proton.ProtonServerSenderContext;
import org.apache.activemq.artemis.utils.SelectorTranslator;

/** The embedded broker, in memory. */
final class Artemis {
    private static final long TIMEOUT_MS = 60_000;
    private static final long PAUSE_MS = 10;
    private static final long DRAIN_CHECK_MS = 1000;

    private final ActiveMQServer server;

    Artemis(String port) throws Exception {
        // By default, timers delete idle queues, and the tenth failed delivery drops a message.
        var settings = new AddressSettings()
            .setAutoDeleteQueues(false)
            .setAutoDeleteAddresses(false)
            .setMaxDeliveryAttempts(-1);
        var configuration = new ConfigurationImpl()
            .setPersistenceEnabled(false)
            .setSecurityEnabled(false)
            .setJMXManagementEnabled(false)
            .setMessageExpiryScanPeriod(-1)
            .setMaxDiskUsage(-1)
            .addAddressSetting("#", settings)
            .addAcceptorConfiguration("amqp", "tcp://127.0.0.1:" + port + "?protocols=AMQP");
        server = ActiveMQServers.newActiveMQServer(configuration, false);
        server.start();
        Executors.newSingleThreadScheduledExecutor()
            .scheduleWithFixedDelay(this::repeatDrains, 0, DRAIN_CHECK_MS, TimeUnit.MILLISECONDS);
    }

    /** Waits until the address's queues have done their pending work, so that "no message" is final. */
    void flush(String address) throws Exception {
        var beganMs = System.currentTimeMillis();
        for (var queue : server.getPostOffice().listQueuesForAddress(SimpleString.of(address))) {
            waitWhile(queue, () -> hasDue(queue, beganMs));
            CompletableFuture.runAsync(() -> { }, queue.getExecutor()).get(TIMEOUT_MS, TimeUnit.MILLISECONDS);
        }
    }

    /** The number of messages that a browser with this selector, which may be null, must show. */
    int count(String queue, String selector) throws Exception {
        flush(queue);
        var filter = FilterImpl.createFilter(SelectorTranslator.convertToActiveMQFilterString(selector));
        return count(server.locateQueue(queue), filter);
    }

    ServerConsumer newestConsumer(String address) throws Exception {
        return server.getPostOffice().listQueuesForAddress(SimpleString.of(address)).stream()
            .flatMap(queue -> queue.getConsumers().stream())
            .map(ServerConsumer.class::cast)
            .max(Comparator.comparingLong(ServerConsumer::getSequentialID))
            .orElseThrow();
    }

    boolean hasMessageFor(ServerConsumer consumer) throws Exception {
        flush(consumer.getQueue().getAddress().toString());
        // A consumer that has reached a lower priority misses a new message with that of the last one sent.
        consumer.getQueue().resetAllIterators();
        return count(consumer.getQueue(), consumer.getFilter()) > 0;
    }

    /**
     * Waits until the consumer's connection has finished its current work. Artemis answers a drain before it
     * withdraws the credit, and meanwhile could give this consumer a message that another one is to receive.
     */
    void finishDrain(ServerConsumer consumer) throws Exception {
        var link = (ProtonServerSenderContext) consumer.getProtocolContext();
        var connection = link.getSessionContext().getAMQPConnectionContext();
        CompletableFuture.runAsync(() -> { }, connection::runLater).get(TIMEOUT_MS, TimeUnit.MILLISECONDS);
    }

    void remove(String address) throws Exception {
        if (server.getAddressInfo(SimpleString.of(address)) != null) {
            server.removeAddressInfo(SimpleString.of(address), null, true);
        }
    }

    /** Artemis ignores a drain that closely follows its answer to another, as in a rollback. */
    private void repeatDrains() {
        for (var session : server.getSessions()) {
            for (var consumer : session.getServerConsumers()) {
                if (consumer.getProtocolContext() instanceof ProtonServerSenderContext link) {
                    link.getSessionContext().getAMQPConnectionContext().runLater(() -> repeatDrain(link));
                }
            }
        }
    }

    private static void repeatDrain(ProtonServerSenderContext link) {
        var sender = link.getSender();
        if (sender.getDrain() && sender.getCredit() > 0) {
            link.onFlow(sender.getCredit(), true);
        }
    }

    private static void waitWhile(Queue queue, BooleanSupplier isBusy) throws Exception {
        var deadlineMs = System.currentTimeMillis() + TIMEOUT_MS;
        while (isBusy.getAsBoolean()) {
            if (System.currentTimeMillis() > deadlineMs) {
                throw new TimeoutException(queue.getName() + " stays busy");
            }
            Thread.sleep(PAUSE_MS);
        }
    }

    private static int count(Queue queue, Filter filter) {
        var count = 0;
        // The lock keeps deliveries from changing the queue meanwhile.
        synchronized (queue) {
            try (var references = queue.browserIterator()) {
                while (references.hasNext()) {
                    var message = references.next().getMessage();
                    count += !message.isExpired() && (filter == null || filter.match(message)) ? 1 : 0;
                }
            }
        }
        return count;
    }

    private static boolean hasDue(Queue queue, long nowMs) {
        return queue.getScheduledMessages().stream().anyMatch(one -> one.getScheduledDeliveryTime() <= nowMs);
    }
}
