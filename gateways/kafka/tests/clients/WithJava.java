// The Java client, for failover.py.

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.Future;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

public class WithJava {
    public static void main(String[] arguments) throws Exception {
        String servers = arguments[0], topic = arguments[1];
        Path stop = Path.of(arguments[2]);
        Map<String, Object> config = Map.of(
            "bootstrap.servers", servers, "compression.type", "snappy", "group.id", topic, "auto.offset.reset", "earliest");
        var sends = new ArrayList<Future<RecordMetadata>>();
        var received = new HashSet<String>();
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
             var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
             var admin = Admin.create(config)) {
            consumer.subscribe(List.of(topic));
            while (!Files.exists(stop) || received.size() < sends.size()) {
                for (int i = 0; i < 5 && !Files.exists(stop); i++) {
                    sends.add(producer.send(new ProducerRecord<>(topic, "" + sends.size(), "" + sends.size())));
                }
                for (var record : consumer.poll(Duration.ofMillis(50))) {
                    received.add(record.value());
                    System.out.println("received " + record.value() + " " + record.partition() + " " + record.offset());
                }
                Thread.sleep(50);
            }
            for (int number = 0; number < sends.size(); number++) {
                sends.get(number).get();
                System.out.println("confirmed " + number);
            }
            int partitions = admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions().size();
            int members = admin.describeConsumerGroups(List.of(topic)).all().get().get(topic).members().size();
            int controller = admin.describeCluster().controller().get().id();
            var directories = admin.describeLogDirs(List.of(controller)).allDescriptions().get().get(controller);
            if (directories.get("/phalanx").replicaInfos().get(new TopicPartition(topic, 0)).size() == 0) {
                throw new AssertionError(directories);
            }
            if (partitions != 3 || members != 1) {
                throw new AssertionError(partitions + " partitions, " + members + " members");
            }
        }
    }
}
