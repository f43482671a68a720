package phalanx.amqp10;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import jakarta.jms.DeliveryMode;
import jakarta.jms.Destination;
import jakarta.jms.JMSException;
import jakarta.jms.JMSRuntimeException;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.Test;

/** Section 3.8 of the specification. */
class SelectorsTest extends JmsScenario {
    /** The bodies that match, and the selector. */
    static final String CASES = """
        a: colour = 'red'
        : Colour = 'red' OR colour = 'RED'
        b: colour <> 'red'
        b: not (colour = 'red')
        b: colour = 'it''s_5%'
        c: colour IS NULL
        ab: colour IS NOT NULL
        a: colour IN ('red', 'green')
        b: colour NOT IN ('red', 'green')
        a: colour LIKE 'r_d'
        b: colour NOT LIKE '%e%'
        b: colour LIKE '%!_5!%' ESCAPE '!'
        : colour LIKE 'r.d'
        a: size = 5
        c: size = '5'
        a: size = 5.0
        b: size = 0x10 AND size = 020 AND size = 16L
        ab: size BETWEEN 5 AND 16
        b: size NOT BETWEEN 1 AND 5
        a: -size + 2 * 3 = 1
        b: size / 4 = 4
        a: size > weight
        a: weight = 2.5 AND weight < 1E1
        a: urgent
        b: NOT urgent
        b: urgent = FALSE
        a: missing = 1 OR urgent
        b: NOT (missing = 1 AND urgent)
        : NOT (missing + 1 = 2)
        abc: TRUE
        : 1 = 2
        a: JMSPriority > 4
        bc: JMSPriority = 4
        ac: JMSDeliveryMode = 'PERSISTENT'
        b: JMSDeliveryMode = 'NON_PERSISTENT'
        a: JMSType = 'car'
        b: JMSCorrelationID LIKE 'order-%'
        ac: JMSCorrelationID IS NULL
        abc: JMSTimestamp > 1700000000000 AND JMSMessageID LIKE 'ID:%'
        c: JMSXGroupID = 'g' AND JMSXGroupSeq = 1
        """;

    interface Selection {
        List<String> bodies(String selector) throws JMSException;
    }

    @Test
    void browsersSelectAsSpecified() throws Exception {
        sendSamples(queue);
        checkCases(this::browse);
    }

    @Test
    void consumersOfQueuesSelectAsSpecified() throws Exception {
        checkCases(selector -> select(context.createTemporaryQueue(), selector));
    }

    @Test
    void subscribersSelectAsSpecified() throws Exception {
        checkCases(selector -> select(topic, selector));
    }

    @Test
    void whatIsNotSelectedStaysInOrderAndUntouched() throws Exception {
        send(queue, "a", "b", "c");
        expectOnly(connect().createConsumer(queue, "body = 'b'"), "b");
        assertFalse(expect(connect().createConsumer(queue), "a", "c").getJMSRedelivered());
    }

    @Test
    void messagesAreFoundByIdsOfEveryType() throws Exception {
        send(queue, "other");
        for (var type : List.of("DEFAULT", "UUID", "UUID_STRING", "PREFIXED_UUID_STRING")) {
            var request = context.createTextMessage("request");
            connect("&jms.messageIDPolicy.messageIDType=" + type).createProducer().send(queue, request);
            var id = request.getJMSMessageID();
            var replies = context.createConsumer(queue, "JMSCorrelationID = '" + id + "'");
            producer().setJMSCorrelationID(id).send(queue, "reply");
            expectOnly(replies, "reply");
            expectOnly(context.createConsumer(queue, "JMSMessageID = '" + id + "'"), "request");
        }
    }

    @Test
    void theServerRefusesABadSelector() {
        var unchecked = connect("&jms.validateSelector=false");
        for (var destination : List.of(queue, topic)) {
            assertRefused(JMSRuntimeException.class, () -> unchecked.createConsumer(destination, "size >"));
        }
    }

    void sendSamples(Destination destination) {
        producer().setProperty("colour", "red").setProperty("size", 5).setProperty("weight", 2.5f)
            .setProperty("urgent", true).setPriority(7).setJMSType("car").send(destination, "a");
        producer().setProperty("colour", "it's_5%").setProperty("size", 16L).setProperty("weight", 1e30)
            .setProperty("urgent", false).setDeliveryMode(DeliveryMode.NON_PERSISTENT)
            .setJMSCorrelationID("order-1").send(destination, "b");
        producer().setProperty("colour", (String) null).setProperty("size", "5")
            .setProperty("JMSXGroupID", "g").setProperty("JMSXGroupSeq", 1).send(destination, "c");
    }

    List<String> select(Destination destination, String selector) {
        var bodies = new ArrayList<String>();
        try (var consumer = context.createConsumer(destination, selector)) {
            sendSamples(destination);
            for (String body; (body = consumer.receiveBodyNoWait(String.class)) != null; ) {
                bodies.add(body);
            }
        }
        return bodies;
    }

    static void checkCases(Selection selection) throws JMSException {
        var wrong = new ArrayList<String>();
        for (var line : CASES.split("\n")) {
            var selector = line.split(": ", 2)[1];
            var actual = String.join("", selection.bodies(selector)) + ": " + selector;
            if (!actual.equals(line)) {
                wrong.add(actual);
            }
        }
        assertEquals(List.of(), wrong);
    }
}
