package phalanx.servicebus;

import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.extension.RegisterExtension;
import phalanx.harness.Cluster;

/** JMS at a port that Service Bus shares with the gateway for AMQP 1.0, beside that for RabbitMQ. */
class JmsSharedPortTest extends JmsContract {
    private static final String LISTEN = "listen = '127.0.0.1:{second_port}'";
    @RegisterExtension
    static final Cluster CLUSTER =
        new Cluster("amqp", 1, "[gateway.servicebus]", LISTEN, "[gateway.amqp10]", LISTEN).tls();
    private static Account owner;

    @BeforeAll
    static void logIn() throws Exception {
        CLUSTER.authority().trustByDefault();
        var user = CLUSTER.createUser("owner", Account.ALL_ACTIONS, "*");
        owner = new Account(CLUSTER.secondAddress(1), true, user);
    }

    @Override
    Cluster cluster() {
        return CLUSTER;
    }

    @Override
    Account owner() {
        return owner;
    }
}
