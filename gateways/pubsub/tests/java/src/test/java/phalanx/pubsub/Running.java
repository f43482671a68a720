package phalanx.pubsub;

import com.google.cloud.pubsub.v1.Subscriber;
import com.google.cloud.pubsub.v1.SubscriberShutdownSettings;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;

/** The subscribers of one test. One that has given up fails it. */
final class Running implements AfterEachCallback {
    private final List<Subscriber> subscribers = new ArrayList<>();

    void start(Subscriber.Builder builder) {
        // By default, a subscriber stops only when all its messages are settled.
        var shutdown = SubscriberShutdownSettings.newBuilder().setTimeout(Duration.ofSeconds(1)).build();
        var subscriber = builder.setSubscriberShutdownSettings(shutdown).build();
        subscribers.add(subscriber);
        subscriber.startAsync().awaitRunning();
    }

    @Override
    public void afterEach(ExtensionContext context) {
        subscribers.forEach(Subscriber::stopAsync);
        subscribers.forEach(Subscriber::awaitTerminated);
    }
}
