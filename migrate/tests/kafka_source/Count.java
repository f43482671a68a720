import java.util.Properties;
import java.util.concurrent.CountDownLatch;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;

/** Counts `count-in` up to the value LAST, and prints the count: Count SERVERS PROTOCOL STATE_DIR LAST */
class Count {
    public static void main(String[] arguments) throws InterruptedException {
        var config = new Properties();
        config.put("application.id", "count");
        config.put("bootstrap.servers", arguments[0]);
        config.put("group.protocol", arguments[1]);
        config.put("state.dir", arguments[2]);
        config.put("statestore.cache.max.bytes", "0");
        var done = new CountDownLatch(1);
        var count = new long[1];
        var builder = new StreamsBuilder();
        var input = builder.stream("count-in", Consumed.with(Serdes.String(), Serdes.String()));
        input.groupByKey().count().toStream().foreach((_, value) -> count[0] = value);
        input.filter((_, value) -> value.equals(arguments[3])).foreach((_, _) -> done.countDown());
        try (var streams = new KafkaStreams(builder.build(), config)) {
            streams.start();
            done.await();
        }
        System.out.println(count[0]);
    }
}
