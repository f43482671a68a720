package phalanx.amqp10;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import jakarta.jms.DeliveryMode;
import jakarta.jms.JMSException;
import jakarta.jms.MapMessage;
import jakarta.jms.Message;
import jakarta.jms.MessageEOFException;
import jakarta.jms.StreamMessage;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Random;
import org.junit.jupiter.api.Test;

/** Messages come back as they were sent. */
class MessagesTest extends JmsScenario {
    static final List<Object> VALUES = Arrays.asList(
        true, (byte) -1, (short) 2, 3, Long.MIN_VALUE, 0.1f, 1e300, Double.NaN, -0.0,
        "7", "", "\u00e4,=\n", null);

    Message roundTrip(Message sent) {
        producer().send(queue, sent);
        try (var consumer = context.createConsumer(queue)) {
            var received = receive(consumer);
            assertEquals(sent.getClass(), received.getClass());
            return received;
        }
    }

    @Test
    void textBytesAndObjectsKeepTheirBodies() throws Exception {
        for (var text : List.of("", "\u20ac\0\ud83d\ude00")) {
            assertEquals(text, roundTrip(context.createTextMessage(text)).getBody(String.class));
        }
        var bytes = new byte[900_000];
        new Random(1).nextBytes(bytes);
        var message = context.createBytesMessage();
        message.writeBytes(bytes);
        assertArrayEquals(bytes, roundTrip(message).getBody(byte[].class));
        var object = context.createObjectMessage(new ArrayList<>(VALUES));
        assertEquals(VALUES, roundTrip(object).getBody(List.class));
    }

    @Test
    void messagesWithoutBodyKeepTheirType() throws Exception {
        var messages = List.of(
            context.createMessage(), context.createTextMessage(), context.createBytesMessage(),
            context.createMapMessage(), context.createObjectMessage());
        for (var message : messages) {
            assertNull(roundTrip(message).getBody(Object.class));
        }
        var stream = (StreamMessage) roundTrip(context.createStreamMessage());
        assertThrows(MessageEOFException.class, stream::readObject);
    }

    @Test
    void mapsAndStreamsKeepTheirTypes() throws Exception {
        var values = new ArrayList<>(VALUES);
        values.addAll(List.of('c', new byte[] {0, -1}));
        var map = context.createMapMessage();
        var stream = context.createStreamMessage();
        for (var value : values) {
            map.setObject("key" + values.indexOf(value), value);
            stream.writeObject(value);
        }
        map = (MapMessage) roundTrip(map);
        stream = (StreamMessage) roundTrip(stream);
        for (var value : values) {
            assertSameValue(value, map.getObject("key" + values.indexOf(value)));
            assertSameValue(value, stream.readObject());
        }
    }

    @Test
    void propertiesKeepTheirTypesAndNoneIsAdded() throws Exception {
        var sent = context.createMessage();
        for (var value : VALUES) {
            sent.setObjectProperty("key" + VALUES.indexOf(value), value);
        }
        sent.setIntProperty("KEY0", 1);
        sent.setStringProperty("JMSXGroupID", "group");
        sent.setIntProperty("JMSXGroupSeq", -1);
        assertEquals(properties(sent), properties(roundTrip(sent)));
    }

    @Test
    void headersAreThoseOfTheSender() throws Exception {
        var consumer = connect().createConsumer(queue);
        var producers = List.of(
            producer(),
            producer().setDisableMessageID(true).setDisableMessageTimestamp(true).setPriority(0),
            producer().setJMSType("type").setJMSCorrelationID("text").setJMSReplyTo(topic).setPriority(9),
            producer().setJMSCorrelationIDAsBytes(new byte[] {0, -1}).setJMSReplyTo(queue),
            producer().setJMSCorrelationID("").setJMSReplyTo(context.createTemporaryTopic()),
            producer().setDeliveryMode(DeliveryMode.NON_PERSISTENT).setTimeToLive(3_600_000),
            producer().setTimeToLive(100 * 86_400_000L));
        for (var producer : producers) {
            var sent = context.createMessage();
            producer.send(queue, sent);
            assertEquals(headers(sent), headers(receive(consumer)));
        }
    }

    @Test
    void aReceivedMessageCanBeSentOn() throws Exception {
        var subscriber = context.createConsumer(topic);
        var message = roundTrip(context.createTextMessage("a"));
        producer().send(topic, message);
        assertEquals(headers(message), headers(expect(subscriber, "a")));
    }

    /** Compares arrays by their elements. */
    static void assertSameValue(Object expected, Object actual) {
        assertArrayEquals(new Object[] {expected}, new Object[] {actual});
    }

    static List<Object> properties(Message message) throws JMSException {
        var names = new ArrayList<String>();
        for (var all = message.getPropertyNames(); all.hasMoreElements(); ) {
            names.add((String) all.nextElement());
        }
        Collections.sort(names);
        var properties = new ArrayList<Object>(names);
        for (var name : names) {
            properties.add(message.getObjectProperty(name));
        }
        return properties;
    }

    static List<Object> headers(Message message) throws JMSException {
        return Arrays.asList(
            message.getJMSMessageID(), message.getJMSCorrelationID(), message.getJMSDestination(),
            message.getJMSReplyTo(), message.getJMSType(), message.getJMSDeliveryMode(),
            message.getJMSPriority(), message.getJMSTimestamp(), message.getJMSExpiration(),
            message.getJMSRedelivered());
    }
}
