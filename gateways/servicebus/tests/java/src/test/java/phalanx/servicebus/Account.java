package phalanx.servicebus;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;

import com.azure.messaging.servicebus.ServiceBusClientBuilder;
import com.azure.messaging.servicebus.ServiceBusMessage;
import com.azure.messaging.servicebus.ServiceBusReceivedMessage;
import com.azure.messaging.servicebus.ServiceBusReceiverClient;
import com.azure.servicebus.jms.ServiceBusJmsConnectionFactory;
import com.azure.servicebus.jms.ServiceBusJmsConnectionFactorySettings;
import java.net.URI;
import java.net.URLEncoder;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.time.Instant;
import java.util.Base64;
import java.util.List;
import javax.crypto.Mac;
import javax.crypto.spec.SecretKeySpec;
import phalanx.harness.Cluster;
import phalanx.harness.Waiting;

/** A user at one address of the gateway, and its clients. */
record Account(String address, boolean isTls, Cluster.User user) {
    static final String ALL_ACTIONS = "send,receive,browse,observe,manage";
    private static final long TOKEN_LIFETIME_S = 3600;

    Account at(String otherAddress) {
        return new Account(otherAddress, isTls, user);
    }

    Account as(Cluster.User otherUser) {
        return new Account(address, isTls, otherUser);
    }

    /** The SDK compares only names with a certificate. */
    String host() {
        return address.replace("127.0.0.1", "localhost");
    }

    String url(String path) {
        return (isTls ? "https://" : "http://") + host() + "/" + path;
    }

    String connectionString() {
        return "Endpoint=sb://" + host() + ";SharedAccessKeyName=" + user.keyId()
            + ";SharedAccessKey=" + user.keySecret() + (isTls ? "" : ";UseDevelopmentEmulator=true");
    }

    ServiceBusClientBuilder sdk() {
        var builder = new ServiceBusClientBuilder().connectionString(connectionString());
        return isTls ? builder.customEndpointAddress(url("")) : builder;
    }

    ServiceBusJmsConnectionFactory jms() {
        var settings = new ServiceBusJmsConnectionFactorySettings();
        return new ServiceBusJmsConnectionFactory(user.keyId(), user.keySecret(), host(), settings);
    }

    void send(String entity, ServiceBusMessage... messages) {
        try (var sender = sdk().sender().queueName(entity).buildClient()) {
            sender.sendMessages(List.of(messages));
        }
    }

    /** Receives and completes one message at the path of any entity. */
    ServiceBusReceivedMessage take(String path) {
        try (var receiver = sdk().receiver().queueName(path).buildClient()) {
            var message = next(receiver);
            receiver.complete(message);
            return message;
        }
    }

    static ServiceBusReceivedMessage next(ServiceBusReceiverClient receiver) {
        return receiver.receiveMessages(1, Waiting.TIMEOUT).iterator().next();
    }

    /** The kind is {@code Queue}, {@code Topic} or {@code Subscription}. The properties are XML. */
    void create(String kind, String path, String properties) throws Exception {
        var description = "<" + kind + "Description>" + properties + "</" + kind + "Description>";
        var response = http("PUT", url(path), description);
        assertEquals(201, response.statusCode(), response.body());
    }

    /** Headers are names and values by turns. */
    HttpResponse<String> http(String method, String url, String body, String... headers) throws Exception {
        var request = HttpRequest.newBuilder(URI.create(url))
            .method(method, HttpRequest.BodyPublishers.ofString(body))
            .header("Authorization", token(url("")));
        for (int i = 0; i < headers.length; i += 2) {
            request.setHeader(headers[i], headers[i + 1]);
        }
        return HttpClient.newHttpClient().send(request.build(), HttpResponse.BodyHandlers.ofString());
    }

    String token(String url) throws Exception {
        var resource = URLEncoder.encode(url, UTF_8);
        long expiry = Instant.now().getEpochSecond() + TOKEN_LIFETIME_S;
        var mac = Mac.getInstance("HmacSHA256");
        mac.init(new SecretKeySpec(user.keySecret().getBytes(UTF_8), "HmacSHA256"));
        var signed = mac.doFinal((resource + "\n" + expiry).getBytes(UTF_8));
        var signature = URLEncoder.encode(Base64.getEncoder().encodeToString(signed), UTF_8);
        return "SharedAccessSignature sr=" + resource + "&sig=" + signature + "&se=" + expiry
            + "&skn=" + user.keyId();
    }
}
