package phalanx.ibmmq.before;

import com.ibm.mq.MQException;
import com.ibm.mq.constants.CMQC;
import com.ibm.mq.jakarta.jms.MQConnectionFactory;
import com.ibm.mq.jakarta.jms.MQQueue;
import com.ibm.msg.client.jakarta.wmq.WMQConstants;
import jakarta.jms.Connection;
import jakarta.jms.JMSException;
import jakarta.jms.Session;

public class Billing {
    /** @param hosts such as "mq-1(1414),mq-2(1414)" */
    public static Connection connect(String hosts, String user, String password) throws JMSException {
        var factory = new MQConnectionFactory();
        factory.setTransportType(WMQConstants.WMQ_CM_CLIENT);
        factory.setConnectionNameList(hosts);
        factory.setClientReconnectOptions(WMQConstants.WMQ_CLIENT_RECONNECT);
        factory.setQueueManager("QM1");
        factory.setChannel("DEV.APP.SVRCONN");
        var connection = factory.createConnection(user, password);
        connection.start();
        return connection;
    }

    /** Turns the next order into an invoice. Returns false if the caller should try again later. */
    public static boolean billNext(Connection connection) throws JMSException {
        try (var session = connection.createSession(Session.SESSION_TRANSACTED)) {
            var order = session.createConsumer(session.createQueue("queue://QM1/ORDERS")).receive(5_000);
            if (order == null) {
                return false;
            }
            var invoices = (MQQueue) session.createQueue("queue:///INVOICES");
            invoices.setTargetClient(WMQConstants.WMQ_CLIENT_NONJMS_MQ);
            invoices.setPriority(7);
            var invoice = session.createTextMessage("invoice for " + order.getBody(String.class));
            invoice.setIntProperty(WMQConstants.JMS_IBM_CHARACTER_SET, WMQConstants.CCSID_UTF8);
            invoice.setJMSCorrelationID(order.getJMSMessageID());
            session.createProducer(invoices).send(invoice);
            session.commit();
            return true;
        } catch (JMSException error) {
            if (error.getLinkedException() instanceof MQException cause
                    && (cause.getReason() == CMQC.MQRC_Q_FULL || cause.getReason() == CMQC.MQRC_BACKED_OUT)) {
                return false;
            }
            throw error;
        }
    }
}
