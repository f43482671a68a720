package phalanx.ibmmq;

import static java.util.stream.Collectors.joining;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import jakarta.jms.Connection;
import jakarta.jms.InvalidDestinationException;
import jakarta.jms.JMSException;
import jakarta.jms.JMSSecurityException;
import jakarta.jms.ResourceAllocationException;
import java.net.http.HttpResponse;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Comparator;
import java.util.List;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.io.TempDir;
import phalanx.harness.Cluster;
import phalanx.harness.Ledger;
import phalanx.harness.Waiting;
import phalanx.harness.Workload;
import phalanx.ibmmq.after.Billing;

/** The manual's ported program works between clients of the REST API. Each test leaves the queues empty. */
class PortedProgramTest {
    @RegisterExtension
    static final Cluster CLUSTER = new Cluster("ibmmq", 1,
            "[gateway.amqp10]", "listen = '127.0.0.1:{second_port}'", "auto_create = false").secured();

    static final int DEPTH_MAX = 5;
    static final int STAGE_MESSAGES = 10;

    static Cluster.User user;
    int leader;
    RestQueue orders;
    RestQueue invoices;
    Connection connection;

    @BeforeAll
    static void importQueues(@TempDir Path folder) throws Exception {
        var mqsc = "DEFINE QLOCAL(ORDERS)\nDEFINE QLOCAL(INVOICES) MAXDEPTH(" + DEPTH_MAX + ")\n";
        CLUSTER.run("import", "ibm-mq", Files.writeString(folder.resolve("qm1.mqsc"), mqsc).toString());
        user = CLUSTER.createUser("app", "send,receive", "ORDERS*", "send,receive", "INVOICES");
    }

    /** The program uses the leader. REST uses another node, because a get can lose a message with its own. */
    @BeforeEach
    void connect() throws JMSException {
        leader = CLUSTER.leader("ORDERS");
        var nodes = Cluster.NODES.stream().sorted(Comparator.comparing(node -> node != leader)).toList();
        var hosts = nodes.stream().map(node -> "amqp://" + CLUSTER.secondAddress(node)).collect(joining(","));
        connection = Billing.connect(hosts, user.name(), user.password());
        var server = "http://" + CLUSTER.address(nodes.get(1));
        orders = new RestQueue(server, "ORDERS", user.name(), user.password());
        invoices = new RestQueue(server, "INVOICES", user.name(), user.password());
    }

    @AfterEach
    void close() throws JMSException {
        connection.close();
    }

    @Test
    void anInvoiceHasThePriorityOfItsAddressAndTheIdOfItsOrder() throws Exception {
        var id = put(orders, "drei Ambosse für Jörg");
        Waiting.waitUntil("the order is billed", () -> Billing.billNext(connection));
        var invoice = get(invoices, "&correlationId=" + id);
        assertEquals("invoice for drei Ambosse für Jörg", invoice.body());
        assertEquals(List.of("7"), invoice.headers().allValues("ibm-mq-md-priority"));
    }

    @Test
    void anOrderStaysWhileItsInvoiceHasNoRoom() throws Exception {
        for (int depth = 0; depth < DEPTH_MAX; depth++) {
            put(invoices, "earlier");
        }
        assertThrows(ResourceAllocationException.class, () -> send("queue:///INVOICES"));
        put(orders, "anvils");
        assertFalse(Billing.billNext(connection));
        for (int depth = 0; depth < DEPTH_MAX; depth++) {
            assertEquals("earlier", get(invoices, "").body());
        }
        Waiting.waitUntil("the order is billed", () -> Billing.billNext(connection));
        assertEquals("invoice for anvils", get(invoices, "").body());
    }

    @Test
    void exceptionsStandForReasonCodes() {
        assertThrows(InvalidDestinationException.class, () -> send("queue:///ORDERS.MISSING"));
        assertThrows(JMSSecurityException.class, () -> send("queue:///PAYROLL"));
    }

    @Test
    void eachOrderIsBilledOnceAlthoughTheLeaderIsKilled() throws Exception {
        var ledger = new Ledger<String>();
        for (var order : IntStream.range(0, 3 * STAGE_MESSAGES).mapToObj(Integer::toString).toList()) {
            put(orders, order);
            ledger.confirmed.add("invoice for " + order);
        }
        Workload.Client billing = isStopping -> {
            while (!isStopping.getAsBoolean()) {
                try {
                    Billing.billNext(connection);
                } catch (JMSException error) {
                    System.out.println("the program goes on after " + error);
                }
            }
        };
        try (var program = new Workload(billing)) {
            // The depth of INVOICES keeps the program from finishing before the kill.
            receiveUpTo(ledger, STAGE_MESSAGES);
            CLUSTER.kill(leader);
            receiveUpTo(ledger, ledger.confirmed.size());
            program.finish();
        }
        CLUSTER.restart(leader);
        ledger.assertNothingLost();
        assertEquals(204, orders.call("DELETE", "", "").statusCode());
        assertEquals(204, invoices.call("DELETE", "", "").statusCode());
    }

    void receiveUpTo(Ledger<String> ledger, int count) throws Exception {
        Waiting.waitUntil(count + " invoices have come", () -> {
            var response = invoices.call("DELETE", "?wait=1000", "");
            if (response.statusCode() == 200) {
                ledger.received.add(response.body());
            }
            return ledger.received.size() == count;
        });
    }

    void send(String address) throws JMSException {
        try (var session = connection.createSession()) {
            session.createProducer(session.createQueue(address)).send(session.createMessage());
        }
    }

    /** Returns the message's id. */
    static String put(RestQueue queue, String text) throws Exception {
        var response = queue.call("POST", "", text);
        assertEquals(201, response.statusCode(), response.body());
        return response.headers().firstValue("ibm-mq-md-messageId").orElseThrow();
    }

    static HttpResponse<String> get(RestQueue queue, String parameters) throws Exception {
        var response = queue.call("DELETE", "?wait=" + Waiting.TIMEOUT.toMillis() + parameters, "");
        assertEquals(200, response.statusCode(), response.body());
        return response;
    }
}
