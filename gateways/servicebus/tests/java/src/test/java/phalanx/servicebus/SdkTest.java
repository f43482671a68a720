package phalanx.servicebus;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.azure.messaging.servicebus.ServiceBusClientBuilder;
import com.azure.messaging.servicebus.ServiceBusException;
import com.azure.messaging.servicebus.ServiceBusFailureReason;
import com.azure.messaging.servicebus.ServiceBusMessage;
import com.azure.messaging.servicebus.administration.ServiceBusAdministrationClient;
import com.azure.messaging.servicebus.administration.ServiceBusAdministrationClientBuilder;
import com.azure.messaging.servicebus.administration.models.CreateQueueOptions;
import com.azure.messaging.servicebus.administration.models.CreateRuleOptions;
import com.azure.messaging.servicebus.administration.models.SqlRuleFilter;
import com.azure.messaging.servicebus.models.DeadLetterOptions;
import com.azure.spring.messaging.servicebus.core.ServiceBusTemplate;
import com.azure.spring.messaging.servicebus.implementation.core.annotation.ServiceBusListener;
import java.util.Map;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.messaging.support.MessageBuilder;
import phalanx.harness.Cluster;
import phalanx.harness.Ledger;

/** azure-messaging-servicebus, Spring's messaging on top of it, and HTTP, under access rules. */
class SdkTest {
    @RegisterExtension
    static final Cluster CLUSTER = new Cluster("servicebus", 1).secured();
    private static Account owner;

    public record Listener(Ledger<String> ledger) {
        @ServiceBusListener(destination = "spring")
        public void onOrder(String order) {
            ledger.received.add(order);
        }
    }

    @BeforeAll
    static void logIn() {
        owner = new Account(CLUSTER.address(1), false, CLUSTER.createUser("owner", Account.ALL_ACTIONS, "*"));
    }

    @Test
    void theExampleOfTheManualWorks() {
        CLUSTER.run("queue", "create", "orders");
        var text = owner.connectionString();

        var builder = new ServiceBusClientBuilder().connectionString(text);
        try (var sender = builder.sender().queueName("orders").buildClient();
             var receiver = builder.receiver().queueName("orders").buildClient()) {
            sender.sendMessage(new ServiceBusMessage("three anvils"));
            var message = receiver.receiveMessages(1).iterator().next();
            assertEquals("three anvils", message.getBody().toString());
            receiver.complete(message);
        }
    }

    @Test
    void aMessageIsAbandonedDeferredAndDeadLetteredInACommit() throws Exception {
        owner.create("Queue", "settled", "<LockDuration>PT5M</LockDuration>");
        owner.send("settled", new ServiceBusMessage("first"), new ServiceBusMessage("second"));
        try (var receiver = owner.sdk().receiver().queueName("settled").buildClient()) {
            assertEquals("first", receiver.peekMessage().getBody().toString());
            receiver.abandon(Account.next(receiver));
            var first = Account.next(receiver);
            assertNotNull(receiver.renewMessageLock(first));
            receiver.defer(first);
            receiver.complete(receiver.receiveDeferredMessage(first.getSequenceNumber()));

            var second = Account.next(receiver);
            var transaction = receiver.createTransaction();
            var options = new DeadLetterOptions().setDeadLetterReason("bad");
            receiver.deadLetter(second, options.setTransactionContext(transaction));
            receiver.commitTransaction(transaction);
        }
        var letter = owner.take("settled/$DeadLetterQueue");
        assertEquals("second", letter.getBody().toString());
        assertEquals("bad", letter.getDeadLetterReason());
    }

    @Test
    void theNextSessionIsAcceptedAndKeepsItsState() throws Exception {
        owner.create("Queue", "carts", "<RequiresSession>true</RequiresSession>");
        owner.send("carts", new ServiceBusMessage("anvil").setSessionId("ann"));
        try (var sessions = owner.sdk().sessionReceiver().queueName("carts").buildClient();
             var receiver = sessions.acceptNextSession()) {
            assertEquals("ann", receiver.getSessionId());
            receiver.setSessionState("paid".getBytes(UTF_8));
            assertEquals("paid", new String(receiver.getSessionState(), UTF_8));
            assertNotNull(receiver.renewSessionLock());
            receiver.complete(Account.next(receiver));
        }
    }

    @Test
    void theAdministrationClientMakesRulesAndUpdatesAQueueThatForwards() throws Exception {
        var admin = administration();
        admin.createTopic("prices");
        admin.createSubscription("prices", "high");
        admin.deleteRule("prices", "high", "$Default");
        var manager = owner.sdk().ruleManager().topicName("prices").subscriptionName("high");
        try (var rules = manager.buildClient()) {
            rules.createRule("high", new CreateRuleOptions(new SqlRuleFilter("sys.Label = 'high'")));
        }
        admin.createQueue("inbox", new CreateQueueOptions().setForwardTo("prices"));
        owner.send("inbox", new ServiceBusMessage("1"), new ServiceBusMessage("9").setSubject("high"));
        assertEquals("9", owner.take("prices/Subscriptions/high").getBody().toString());
        var updated = admin.updateQueue(admin.getQueue("inbox").setMaxDeliveryCount(2));
        assertEquals(2, updated.getMaxDeliveryCount());
    }

    @Test
    void aSenderMaySendOnlyWhereItsRuleSays() throws Exception {
        owner.create("Queue", "allowed", "");
        owner.create("Queue", "forbidden", "");
        var shop = owner.as(CLUSTER.createUser("shop", "send", "allowed"));
        var message = new ServiceBusMessage("m");
        shop.send("allowed", message);
        var refusal = assertThrows(ServiceBusException.class, () -> shop.send("forbidden", message));
        assertEquals(ServiceBusFailureReason.UNAUTHORIZED, refusal.getReason());

        assertEquals(201, shop.http("POST", shop.url("allowed/messages"), "m").statusCode());
        assertEquals(401, shop.http("POST", shop.url("forbidden/messages"), "m").statusCode());
        assertEquals(401, shop.http("DELETE", shop.url("allowed/messages/head"), "").statusCode());
        var narrow = owner.token(owner.url("allowed"));
        var response = owner.http("POST", owner.url("forbidden/messages"), "m", "Authorization", narrow);
        assertEquals(401, response.statusCode());
    }

    @Test
    void httpAndTheSdkShareMessagesAndALockWorksAtAnyNode() throws Exception {
        owner.create("Queue", "web", "");
        String[] headers = {"BrokerProperties", "{\"Label\":\"order\"}", "Count", "3"};
        var sent = owner.http("POST", owner.url("web/messages"), "m", headers);
        assertEquals(201, sent.statusCode());
        var message = owner.take("web");
        assertEquals("order", message.getSubject());
        assertEquals(Map.of("Count", 3L), message.getApplicationProperties());

        owner.send("web", new ServiceBusMessage("back"));
        var locked = owner.http("POST", owner.url("web/messages/head"), "");
        assertEquals("back", locked.body());
        var location = locked.headers().firstValue("Location").orElseThrow();
        var elsewhere = location.replace(owner.host(), CLUSTER.address(2));
        assertEquals(200, owner.http("DELETE", elsewhere, "").statusCode());
    }

    @Test
    void aProcessorLosesNothingWhenItsNodeIsKilled() throws Exception {
        owner.create("Queue", "processed", Failover.PROPERTIES);
        var failover = new Failover(CLUSTER, "processed");
        var builder = owner.at(failover.address).sdk();
        var receiving = builder.processor()
            .queueName("processed")
            .processMessage(next -> failover.ledger.received.add(next.getMessage().getBody().toString()))
            .processError(context -> System.err.println(context.getException().toString()));
        try (var processor = receiving.buildProcessorClient();
             var sender = builder.sender().queueName("processed").buildClient()) {
            processor.start();
            failover.run(text -> sender.sendMessage(new ServiceBusMessage(text)));
        }
    }

    @Test
    void springsListenerLosesNothingWhenItsNodeIsKilled() throws Exception {
        owner.create("Queue", "spring", Failover.PROPERTIES);
        var failover = new Failover(CLUSTER, "spring");
        var account = owner.at(failover.address);
        var listener = new Listener(failover.ledger);
        String[] properties = {
            "spring.cloud.azure.servicebus.connection-string=" + account.connectionString(),
            "spring.cloud.azure.servicebus.entity-type=queue",
            "spring.jms.servicebus.enabled=false",
        };
        try (var program = SpringProgram.start(Map.of("listener", listener), properties)) {
            var template = program.getBean(ServiceBusTemplate.class);
            failover.run(text -> template.send("spring", MessageBuilder.withPayload(text).build()));
        }
    }

    /** This client would call https on port 443, whatever its connection string says. */
    private static ServiceBusAdministrationClient administration() {
        return new ServiceBusAdministrationClientBuilder()
            .connectionString(owner.connectionString())
            .addPolicy((context, next) -> {
                var request = context.getHttpRequest();
                request.setUrl(owner.url(request.getUrl().getFile().substring(1)));
                return next.process();
            })
            .buildClient();
    }
}
