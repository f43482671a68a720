package phalanx.sqs;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertIterableEquals;

import com.amazonaws.services.sqs.model.ReceiveMessageRequest;
import com.amazonaws.services.sqs.model.SendMessageRequest;
import io.awspring.cloud.sns.core.SnsNotification;
import io.awspring.cloud.sns.core.SnsTemplate;
import io.awspring.cloud.sqs.annotation.SqsListener;
import jakarta.jms.Session;
import jakarta.jms.TextMessage;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import phalanx.harness.Cluster;
import phalanx.harness.Ledger;
import phalanx.harness.Workload;
import software.amazon.awssdk.services.sns.SnsClient;

/** Each client passes 0, 1, 2, ... through a FIFO queue, while its node, the queue's leader, is killed. */
class FailoverTest {
    @RegisterExtension
    static final Cluster CLUSTER = new Cluster("sqs", 1).secured();

    /** Messages that must pass before the kill, after it, and after the restart. */
    static final int PROGRESS = 15;
    static final String GROUP = "customer-17";

    interface Sender {
        void send(String body) throws Exception;
    }

    @EnableAutoConfiguration
    static class Application {
        static final Ledger<String> LEDGER = new Ledger<>();

        @SqsListener("spring.fifo")
        void process(String body) {
            LEDGER.received.add(body);
        }
    }

    /** The node that the load balancer prefers. */
    int victim;

    @Test
    void springCloudAwsLosesNothingBetweenATopicAndAListener() throws Exception {
        var login = prepare("spring");
        String[] settings = {
            "--queues.endpoint=" + login.endpoint(),
            "--queues.key-id=" + login.keyId(),
            "--queues.secret=" + login.secret(),
        };
        try (var spring = SpringApplication.run(Application.class, settings)) {
            var sns = spring.getBean(SnsClient.class);
            var fifo = Map.of("FifoTopic", "true");
            var topic = sns.createTopic(request -> request.name("spring.fifo").attributes(fifo)).topicArn();
            sns.subscribe(request -> request.topicArn(topic)
                .protocol("sqs")
                .endpoint("arn:aws:sqs:us-east-1:000000000000:spring.fifo")
                .attributes(Map.of("RawMessageDelivery", "true")));
            var template = spring.getBean(SnsTemplate.class);
            outlastKill(Application.LEDGER, body -> template.sendNotification(
                "spring.fifo", SnsNotification.builder(body).groupId(GROUP).deduplicationId(body).build()));
        }
    }

    @Test
    void theJmsLibraryLosesNothing() throws Exception {
        var ledger = new Ledger<String>();
        try (var connection = prepare("jms").jms()) {
            var session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
            var queue = session.createQueue("jms.fifo");
            var producer = session.createProducer(queue);
            var consumer = connection.createSession(false, Session.AUTO_ACKNOWLEDGE).createConsumer(queue);
            consumer.setMessageListener(
                message -> ledger.received.add(assertDoesNotThrow(((TextMessage) message)::getText)));
            connection.start();
            outlastKill(ledger, body -> {
                var message = session.createTextMessage(body);
                message.setStringProperty("JMSXGroupID", GROUP);
                producer.send(message);
            });
        }
    }

    @Test
    void theSdkOfVersion1LosesNothing() throws Exception {
        var ledger = new Ledger<String>();
        var sqs = prepare("v1").sqsOfVersion1();
        var url = sqs.getQueueUrl("v1.fifo").getQueueUrl();
        var receive = new ReceiveMessageRequest(url).withMaxNumberOfMessages(10).withWaitTimeSeconds(1);
        Workload.Client consume = isStopping -> {
            while (!isStopping.getAsBoolean()) {
                for (var message : sqs.receiveMessage(receive).getMessages()) {
                    ledger.received.add(message.getBody());
                    sqs.deleteMessage(url, message.getReceiptHandle());
                }
            }
        };
        try (var consumer = new Workload(consume)) {
            outlastKill(ledger,
                body -> sqs.sendMessage(new SendMessageRequest(url, body).withMessageGroupId(GROUP)));
            consumer.finish();
        } finally {
            sqs.shutdown();
        }
    }

    /** Creates the queue {@code NAME.fifo}, a user with rules only for such names, and a load balancer. */
    Login prepare(String name) {
        var user = CLUSTER.createUser(name, "send,receive,manage", name + ".*");
        var attributes = Map.of("FifoQueue", "true", "ContentBasedDeduplication", "true");
        try (var sqs = new Login(CLUSTER.address(1), user).sqs()) {
            sqs.createQueue(request -> request.queueName(name + ".fifo").attributesWithStrings(attributes));
        }
        victim = CLUSTER.leader(name + ".fifo");
        return new Login(CLUSTER.startBalancer(List.of(victim, victim % Cluster.NODES.size() + 1)), user);
    }

    void outlastKill(Ledger<String> ledger, Sender sender) throws Exception {
        Workload.Client send = isStopping -> {
            for (int number = 0; !isStopping.getAsBoolean(); number++) {
                var body = Integer.toString(number);
                sender.send(body);
                ledger.confirmed.add(body);
                Thread.sleep(50);
            }
        };
        try (var sending = new Workload(send)) {
            ledger.waitForProgress(sending, PROGRESS);
            CLUSTER.kill(victim);
            try {
                ledger.waitForProgress(sending, PROGRESS);
            } finally {
                CLUSTER.restart(victim);
            }
            ledger.waitForProgress(sending, PROGRESS);
            sending.finish();
        }
        ledger.assertNothingLost();
        // On a slow machine, a visibility timeout may end before the delete.
        assertIterableEquals(ledger.confirmed, ledger.received.stream().distinct().toList());
    }
}
