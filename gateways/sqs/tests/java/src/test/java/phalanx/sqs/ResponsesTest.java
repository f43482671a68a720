package phalanx.sqs;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.amazonaws.services.sns.util.Topics;
import com.amazonaws.services.sqs.model.AmazonSQSException;
import io.awspring.cloud.sns.core.SnsTemplate;
import jakarta.jms.JMSException;
import jakarta.jms.Session;
import jakarta.jms.TextMessage;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import phalanx.harness.Cluster;
import phalanx.harness.Waiting;
import software.amazon.awssdk.core.SdkBytes;
import software.amazon.awssdk.services.sns.SnsClient;
import software.amazon.awssdk.services.sns.model.AuthorizationErrorException;
import software.amazon.awssdk.services.sns.model.NotFoundException;
import software.amazon.awssdk.services.sns.model.ResourceNotFoundException;
import software.amazon.awssdk.services.sqs.SqsClient;
import software.amazon.awssdk.services.sqs.model.Message;
import software.amazon.awssdk.services.sqs.model.MessageAttributeValue;
import software.amazon.awssdk.services.sqs.model.QueueDoesNotExistException;
import software.amazon.awssdk.services.sqs.model.QueueNameExistsException;
import software.amazon.awssdk.services.sqs.model.ReceiptHandleIsInvalidException;
import software.amazon.awssdk.services.sqs.model.SendMessageBatchRequestEntry;
import software.amazon.awssdk.services.sqs.model.SqsException;

/** What the clients for Java make of responses: digests, types of errors, accounts and redeliveries. */
class ResponsesTest {
    static final String SHOP = "123456789012";

    @RegisterExtension
    static final Cluster CLUSTER = new Cluster("sqs", 1, "accounts = '" + SHOP + "=shop'").secured();

    static final String BODY = "gr\u00fc\u00df <dich> & \ud83d\ude00\r\n";

    static Login owner;
    @AutoClose
    static SqsClient sqs;
    @AutoClose
    static SnsClient sns;

    @BeforeAll
    static void connect() {
        owner = new Login(CLUSTER.address(1), CLUSTER.createUser("owner", "send,receive,manage", "*"));
        sqs = owner.sqs();
        sns = owner.sns();
    }

    @Test
    void theSdkAcceptsTheDigestsOfABatchAndFindsNoFailure() throws Exception {
        var url = create("digests", Map.of());
        var bytes = SdkBytes.fromByteArray(new byte[] {0, -1});
        var attributes = Map.of(
            "price", MessageAttributeValue.builder().dataType("Number.eur").stringValue("01.50").build(),
            "Seal", MessageAttributeValue.builder().dataType("Binary").binaryValue(bytes).build());
        var entry = SendMessageBatchRequestEntry.builder().id("1").messageBody(BODY);
        var entries = List.of(entry.messageAttributes(attributes).build());
        assertFalse(sqs.sendMessageBatch(request -> request.queueUrl(url).entries(entries)).hasFailed());
        var message = receive(sqs, url);
        assertEquals(BODY, message.body());
        assertEquals("1.5", message.messageAttributes().get("price").stringValue());
        assertEquals(bytes, message.messageAttributes().get("Seal").binaryValue());
    }

    @Test
    void errorsHaveTheirTypes() {
        var url = create("errors", Map.of());
        assertThrows(QueueNameExistsException.class, () -> create("errors", Map.of("DelaySeconds", "1")));
        assertThrows(QueueDoesNotExistException.class,
            () -> sqs.getQueueUrl(request -> request.queueName("missing")));
        assertThrows(ReceiptHandleIsInvalidException.class,
            () -> sqs.deleteMessage(request -> request.queueUrl(url).receiptHandle("none")));
        var missing = "arn:aws:sns:us-east-1:000000000000:missing";
        assertThrows(NotFoundException.class,
            () -> sns.publish(request -> request.topicArn(missing).message(BODY)));
        assertThrows(ResourceNotFoundException.class,
            () -> sns.listTagsForResource(request -> request.resourceArn(missing)));
    }

    @Test
    void aUserWithoutTheRuleIsDeniedInEachClient() throws Exception {
        var url = create("closed", Map.of());
        var topic = sns.createTopic(request -> request.name("closed")).topicArn();
        var reader = new Login(CLUSTER.address(1), CLUSTER.createUser("reader", "receive", "closed*"));
        try (var queues = reader.sqs(); var topics = reader.sns(); var connection = reader.jms()) {
            var denial = assertThrows(SqsException.class,
                () -> queues.sendMessage(request -> request.queueUrl(url).messageBody(BODY)));
            assertEquals("AccessDenied", denial.awsErrorDetails().errorCode());
            assertThrows(AuthorizationErrorException.class,
                () -> topics.publish(request -> request.topicArn(topic).message(BODY)));
            var session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
            var producer = session.createProducer(session.createQueue("closed"));
            var ofJms = assertThrows(JMSException.class, () -> producer.send(session.createTextMessage("m")));
            assertEquals("AccessDenied", ofJms.getErrorCode());
        }
        var old = assertThrows(AmazonSQSException.class, () -> reader.sqsOfVersion1().sendMessage(url, BODY));
        assertEquals("AccessDenied", old.getErrorCode());
    }

    @Test
    void theSdkOfVersion1SubscribesAQueueWithItsPolicy() throws Exception {
        var topics = owner.snsOfVersion1();
        var url = create("v1", Map.of());
        var topic = topics.createTopic("v1").getTopicArn();
        var subscription = Topics.subscribeQueue(topics, owner.sqsOfVersion1(), topic, url);
        topics.setSubscriptionAttributes(subscription, "RawMessageDelivery", "true");
        assertEquals(1, topics.listSubscriptionsByTopic(topic).getSubscriptions().size());
        topics.publish(topic, BODY);
        assertEquals(BODY, receive(sqs, url).body());
    }

    /** Spring finds the ARN with CreateTopic, which names no account. */
    @Test
    void springPublishesByNameInTheAccountOfItsKey() throws Exception {
        try (var queues = ofShop("manager", "send,receive,manage", "*").sqs();
            var topics = ofShop("subscriber", "send,manage", "*").sns();
            var seller = ofShop("seller", "send", "orders.topic").sns()) {
            var url = queues.createQueue(request -> request.queueName("billing")).queueUrl();
            var topic = topics.createTopic(request -> request.name("orders")).topicArn();
            assertEquals("arn:aws:sns:us-east-1:" + SHOP + ":orders", topic);
            var queue = "arn:aws:sqs:us-east-1:" + SHOP + ":billing";
            topics.subscribe(request -> request.topicArn(topic).protocol("sqs").endpoint(queue));
            new SnsTemplate(seller).sendNotification("orders", "three anvils", "subject");
            assertTrue(receive(queues, url).body().contains("three anvils"));
        }
    }

    @Test
    void jmsMarksEachMessageOfAGroupThatComesAgain() throws Exception {
        var url = create("again.fifo", Map.of("FifoQueue", "true", "ContentBasedDeduplication", "true"));
        var bodies = List.of("1", "2", "3");
        for (var body : bodies) {
            sqs.sendMessage(request -> request.queueUrl(url).messageBody(body).messageGroupId("g"));
        }
        var first = sqs.receiveMessage(
            request -> request.queueUrl(url).maxNumberOfMessages(10).visibilityTimeout(1));
        assertEquals(bodies.size(), first.messages().size());
        try (var connection = owner.jms()) {
            var session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
            var consumer = session.createConsumer(session.createQueue("again.fifo"));
            connection.start();
            for (var body : bodies) {
                var message = (TextMessage) consumer.receive(Waiting.TIMEOUT.toMillis());
                assertEquals(body, message.getText());
                assertTrue(message.getJMSRedelivered(), body);
            }
        }
    }

    static Login ofShop(String name, String actions, String names) {
        var user = CLUSTER.createUser(name);
        CLUSTER.run("access", "allow", "user:" + name, actions, names, "--namespace", "shop");
        return new Login(CLUSTER.address(1), user);
    }

    static String create(String name, Map<String, String> attributes) {
        var created = sqs.createQueue(request -> request.queueName(name).attributesWithStrings(attributes));
        return created.queueUrl();
    }

    static Message receive(SqsClient client, String url) throws Exception {
        var messages = new ArrayList<Message>();
        Waiting.waitUntil("a message has come", () -> messages.addAll(client.receiveMessage(
            request -> request.queueUrl(url).messageAttributeNames("All").waitTimeSeconds(1)).messages()));
        return messages.getFirst();
    }
}
