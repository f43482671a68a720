package phalanx.pubsub;

import com.google.api.gax.core.CredentialsProvider;
import com.google.api.gax.core.FixedCredentialsProvider;
import com.google.api.gax.core.NoCredentialsProvider;
import com.google.api.gax.grpc.InstantiatingGrpcChannelProvider;
import com.google.api.gax.rpc.TransportChannelProvider;
import com.google.auth.oauth2.ServiceAccountCredentials;
import com.google.cloud.pubsub.v1.MessageReceiverWithAckResponse;
import com.google.cloud.pubsub.v1.Publisher;
import com.google.cloud.pubsub.v1.Subscriber;
import com.google.cloud.pubsub.v1.SubscriptionAdminClient;
import com.google.cloud.pubsub.v1.SubscriptionAdminSettings;
import com.google.cloud.pubsub.v1.TopicAdminClient;
import com.google.cloud.pubsub.v1.TopicAdminSettings;
import com.google.pubsub.v1.Subscription;
import java.io.IOException;
import java.io.InputStream;

/**
 * Builds clients as the manual shows. Each gets a channel and credentials, so none looks for default
 * credentials or a metadata server.
 */
record Clients(TransportChannelProvider channels, CredentialsProvider credentials) {
    static Clients withoutTls(String endpoint) {
        var credentials = NoCredentialsProvider.create();
        var channels = InstantiatingGrpcChannelProvider.newBuilder()
            .setEndpoint(endpoint)
            .setChannelConfigurator(channel -> channel.usePlaintext())
            .setMaxInboundMessageSize(20 << 20)
            .setMaxInboundMetadataSize(4 << 20)
            .build();
        return new Clients(channels, credentials);
    }

    static Clients withKeyFile(String endpoint, InputStream keyFile) throws IOException {
        var credentials = FixedCredentialsProvider.create(ServiceAccountCredentials.fromStream(keyFile));
        var channels = InstantiatingGrpcChannelProvider.newBuilder()
            .setEndpoint(endpoint)
            .setMaxInboundMessageSize(20 << 20)
            .setMaxInboundMetadataSize(4 << 20)
            .build();
        return new Clients(channels, credentials);
    }

    Publisher publisher(String topic) throws IOException {
        var publisher = Publisher.newBuilder(topic)
            .setChannelProvider(channels).setCredentialsProvider(credentials);
        return publisher.setEnableMessageOrdering(true).setEnableCompression(true).build();
    }

    Subscriber.Builder subscriber(String subscription, MessageReceiverWithAckResponse receiver) {
        var subscriber = Subscriber.newBuilder(subscription, receiver)
            .setChannelProvider(channels).setCredentialsProvider(credentials);
        return subscriber;
    }

    TopicAdminClient topics() throws IOException {
        var adminSettings = TopicAdminSettings.newBuilder()
            .setTransportChannelProvider(channels).setCredentialsProvider(credentials);
        return TopicAdminClient.create(adminSettings.build());
    }

    SubscriptionAdminClient subscriptions() throws IOException {
        var adminSettings = SubscriptionAdminSettings.newBuilder()
            .setTransportChannelProvider(channels).setCredentialsProvider(credentials);
        return SubscriptionAdminClient.create(adminSettings.build());
    }

    /** Creates a topic and a subscription, both of this name. */
    Subscription create(String name, Subscription.Builder fields) throws IOException {
        try (var topics = topics(); var subscriptions = subscriptions()) {
            fields.setTopic(topics.createTopic("projects/default/topics/" + name).getName());
            fields.setName("projects/default/subscriptions/" + name);
            return subscriptions.createSubscription(fields.build());
        }
    }
}
