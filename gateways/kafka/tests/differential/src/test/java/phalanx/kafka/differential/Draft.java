package phalanx.kafka.differential;

import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.SplittableRandom;
import java.util.StringJoiner;
import java.util.TreeMap;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** A random program while it is written, with the steps that all themes share. */
final class Draft {
    final List<Step> steps = new ArrayList<>();
    /** Partitions of each topic. */
    final Map<String, Integer> topics = new TreeMap<>();
    private final SplittableRandom random;
    private final Map<String, Integer> recordCounts = new HashMap<>();
    private int nameCount;

    Draft(long seed) {
        random = new SplittableRandom(seed);
    }

    void add(Object... words) {
        steps.add(Step.parse(Stream.of(words).map(String::valueOf).collect(Collectors.joining(" "))));
    }

    /** Both bounds are included. */
    int between(int least, int most) {
        return random.nextInt(least, most + 1);
    }

    boolean chance(int percent) {
        return random.nextInt(100) < percent;
    }

    String maybe(int percent, String word) {
        return chance(percent) ? word : "";
    }

    String pick(String... words) {
        return pick(List.of(words));
    }

    String pick(Collection<String> words) {
        return List.copyOf(words).get(random.nextInt(words.size()));
    }

    void repeat(int least, int most, Runnable addition) {
        for (int left = between(least, most); left > 0; left--) {
            addition.run();
        }
    }

    String newName(String prefix) {
        return prefix + ++nameCount;
    }

    void topic(String name, int partitions, String settings) {
        topics.put(name, partitions);
        add("topic", name, partitions, settings);
    }

    void grow() {
        var topic = pick(topics.keySet());
        add("grow", topic, topics.merge(topic, chance(90) ? 1 : 0, Integer::sum));
    }

    String partition() {
        var topic = pick(topics.keySet());
        return topic + "-" + random.nextInt(topics.get(topic));
    }

    /** An offset in the partition or just beyond it. */
    int offset(String partition) {
        return between(0, recordCounts.getOrDefault(partition, 0) + 1);
    }

    /** There are few times, so that records share them and searches hit them. */
    int time() {
        return -100 * between(1, 9);
    }

    String isolation() {
        return pick("committed", "uncommitted");
    }

    /** Returns the producer's name. */
    String producer(String options) {
        var name = newName("p");
        add("producer", name, options, maybe(20, "codec=" + pick("gzip", "snappy", "lz4", "zstd")));
        return name;
    }

    String plainProducer() {
        return producer(pick("", "", "idempotent=false", "idempotent=false acks=1"));
    }

    void send(String producer) {
        send(producer, partition());
    }

    void send(String producer, String partition) {
        var records = new StringJoiner(" ");
        repeat(1, 3, () -> {
            var key = chance(4) ? pick("null", "") : pick("a", "b", "c");
            var value = chance(20) ? pick("null", "null", "null", "") : newName("v");
            records.add(key + ":" + value + "@" + time());
            recordCounts.merge(partition, 1, Integer::sum);
        });
        var headers = maybe(12, "headers=" + pick("h:1", "h:1,h:2", "z:null,a:", ":1", "~kafka:1"));
        add("send", producer, partition, records, headers);
    }

    void queryPartition() {
        var partition = partition();
        switch (between(1, 10)) {
            case 1, 2, 3 -> add("read", partition, isolation(), maybe(50, "from=" + offset(partition)));
            case 4, 5, 6 -> add("offset", partition, isolation(), "latest");
            case 7, 8 -> add("offset", partition, isolation(), time() + 50 * between(0, 1));
            case 9 -> {
                // With append times, a stable and an unstable record may or may not share the latest one.
                var isolation = isolation();
                var mayTie = steps.stream().anyMatch(step -> step.options().containsValue("LogAppendTime"));
                var spec = pick("earliest", "max-timestamp");
                add("offset", partition, mayTie ? "uncommitted" : isolation, spec);
            }
            default -> add("describe-producers", partition);
        }
    }

    void readAll(String isolation) {
        topics.forEach((topic, partitions) -> {
            for (int partition = 0; partition < partitions; partition++) {
                add("read", topic + "-" + partition, isolation);
            }
        });
    }
}
