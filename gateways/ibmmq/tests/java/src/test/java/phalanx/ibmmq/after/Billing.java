package phalanx.ibmmq.after;

import jakarta.jms.Connection;
import jakarta.jms.JMSException;
import jakarta.jms.Session;
import jakarta.jms.TransactionRolledBackException;
import org.apache.qpid.jms.JmsConnectionFactory;

public class Billing {
    /** @param hosts such as "amqp://node-1:5672,amqp://node-2:5672" */
    public static Connection connect(String hosts, String user, String password) throws JMSException {
        var factory = new JmsConnectionFactory("failover:(" + hosts + ")?jms.prefetchPolicy.all=0");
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
            var invoices = session.createQueue("queue:///INVOICES?targetClient=1&priority=7");
            var invoice = session.createTextMessage("invoice for " + order.getBody(String.class));
            invoice.setJMSCorrelationID(order.getJMSMessageID());
            session.createProducer(invoices).send(invoice);
            session.commit();
            return true;
        } catch (TransactionRolledBackException _) {
            return false;
        }
    }
}
