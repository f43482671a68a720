package phalanx.servicebus;

import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.jms.core.JmsTemplate;
import phalanx.harness.Cluster;

/** JMS on nodes that enable only the gateway for Service Bus. */
class JmsOwnPortTest extends JmsContract {
    @RegisterExtension
    static final Cluster CLUSTER = new Cluster("servicebus", 1).tls();
    private static Account owner;

    @BeforeAll
    static void logIn() throws Exception {
        CLUSTER.authority().trustByDefault();
        var user = CLUSTER.createUser("owner", Account.ALL_ACTIONS, "*");
        owner = new Account(CLUSTER.address(1), true, user);
    }

    @Override
    Cluster cluster() {
        return CLUSTER;
    }

    @Override
    Account owner() {
        return owner;
    }

    @Test
    void springsListenerLosesNothingWhenItsNodeIsKilled() throws Exception {
        owner.create("Topic", "Payments", "");
        owner.create("Subscription", "Payments/Subscriptions/billing", Failover.PROPERTIES);
        var failover = new Failover(CLUSTER, "payments/billing");
        try (var program = startSpring(owner.at(failover.address), "premium", "Payments", failover.ledger)) {
            var template = program.getBean(JmsTemplate.class);
            failover.run(text -> template.convertAndSend("Payments", text));
        }
    }
}
