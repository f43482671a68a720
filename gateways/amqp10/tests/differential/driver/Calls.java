import jakarta.jms.MessageConsumer;
import jakarta.jms.Queue;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import org.apache.activemq.artemis.core.server.ServerConsumer;
import org.apache.qpid.jms.JmsDestination;
import org.apache.qpid.jms.JmsQueue;
import org.apache.qpid.jms.JmsTemporaryQueue;
import org.apache.qpid.jms.JmsTemporaryTopic;
import org.apache.qpid.jms.JmsTopic;

/** The objects of one run, by their names. A destination is a topic if its name says so. */
final class Calls {
    private final Artemis artemis;
    private final Map<String, Client> clients = new HashMap<>();
    private final Map<String, MessageConsumer> consumers = new HashMap<>();
    private final Map<String, ServerConsumer> watchedConsumers = new HashMap<>();
    private final Map<String, JmsDestination> temporaries = new HashMap<>();

    Calls(Artemis artemis) {
        this.artemis = artemis;
    }

    Object call(Request request) throws Exception {
        var client = clients.get(request.client());
        return switch (request.call()) {
            case "receive" -> receive(client, request);
            case "listen" -> client.listen(consumers.get(request.consumer()), request.failing());
            case "browse" -> client.browse((Queue) destination(request), request.selector());
            case "count" -> artemis.count(destination(request).getAddress(), request.selector());
            default -> {
                change(client, request);
                yield null;
            }
        };
    }

    /** Artemis can answer a drain too early, or ignore one that closely follows another. So it gets few. */
    private List<Delivery> receive(Client client, Request request) throws Exception {
        var watched = watchedConsumers.get(request.consumer());
        Callable<Boolean> hasMessage = () -> watched != null && artemis.hasMessageFor(watched);
        var deliveries = client.receive(consumers.get(request.consumer()), request, hasMessage);
        if (watched != null) {
            artemis.finishDrain(watched);
        }
        return deliveries;
    }

    private void change(Client client, Request request) throws Exception {
        switch (request.call()) {
            case "connect" -> clients.put(request.client(), new Client(request.uri()));
            case "disconnect" -> clients.remove(request.client()).connection.close();
            case "open" -> client.open(request.mode());
            case "close" -> client.session.close();
            case "send" -> client.send(destination(request), request.messages());
            case "consume" ->
                consumers.put(request.consumer(), client.consume(destination(request), request));
            case "cancel" -> consumers.remove(request.consumer()).close();
            case "unsubscribe" -> client.session.unsubscribe(request.subscription());
            case "acknowledge" -> client.acknowledge();
            case "recover" -> client.recover();
            case "commit" -> client.session.commit();
            case "rollback" -> client.session.rollback();
            case "create" -> {
                var session = client.session;
                var created =
                    isTopic(request) ? session.createTemporaryTopic() : session.createTemporaryQueue();
                temporaries.put(request.destination(), (JmsDestination) created);
            }
            case "delete" -> {
                if (destination(request) instanceof JmsTemporaryQueue queue) {
                    queue.delete();
                } else {
                    ((JmsTemporaryTopic) destination(request)).delete();
                }
            }
            case "watch" -> {
                var address = destination(request).getAddress();
                watchedConsumers.put(request.consumer(), artemis.newestConsumer(address));
            }
            case "remove" -> artemis.remove(destination(request).getAddress());
            default -> throw new IllegalArgumentException(request.call());
        }
    }

    private JmsDestination destination(Request request) {
        var name = request.destination();
        return temporaries.getOrDefault(name, isTopic(request) ? new JmsTopic(name) : new JmsQueue(name));
    }

    private static boolean isTopic(Request request) {
        return request.destination().contains("topic");
    }
}
