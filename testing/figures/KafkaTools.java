import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.utils.internals.Exit;

/**
 * Runs Kafka's unchanged tools in one JVM, so that no measurement pays for a cold client.
 *
 * <p>A line of input has an id, a command and its arguments. Each runs on its own thread. A line of output
 * has the id, the exit status, and the lines that the command printed. Tabs separate the fields.
 */
public final class KafkaTools {
    private static final short REPLICAS = 3;
    private static final PrintStream REPLIES = System.out;
    /** Inherited, because a producer prints from its network thread. */
    private static final ThreadLocal<OutputStream> PRINTED = new InheritableThreadLocal<>();

    /** Ends a tool in place of the JVM. */
    private static final class ToolExit extends Error {
        private static final long serialVersionUID = 1;
        private final int status;

        ToolExit(int status) {
            this.status = status;
        }
    }

    public static void main(String[] unused) throws IOException {
        Exit.setExitProcedure((status, message) -> {
            throw new ToolExit(status);
        });
        PRINTED.set(System.err);
        System.setOut(new PrintStream(new OutputStream() {
            @Override
            public void write(int value) throws IOException {
                PRINTED.get().write(value);
            }
        }));
        var input = new BufferedReader(new InputStreamReader(System.in));
        input.lines().forEach(line -> new Thread(() -> reply(line.split("\t"))).start());
        System.exit(0);
    }

    private static void reply(String[] words) {
        var printed = new ByteArrayOutputStream();
        PRINTED.set(printed);
        int status = 0;
        try {
            run(words[1], Arrays.copyOfRange(words, 2, words.length));
        } catch (ToolExit exit) {
            status = exit.status;
        } catch (Throwable error) {
            error.printStackTrace(System.out);
            status = 1;
        }
        REPLIES.println(words[0] + "\t" + status + "\t" + printed.toString().replace('\n', '\t'));
    }

    private static void run(String command, String[] arguments) throws Throwable {
        if (command.equals("admin")) {
            try (var admin = Admin.create(Map.<String, Object>of("bootstrap.servers", arguments[0]))) {
                administer(admin, arguments[1], List.of(arguments).subList(2, arguments.length));
            }
            return;
        }
        try {
            var tool = Class.forName("org.apache.kafka.tools." + command);
            tool.getMethod("main", String[].class).invoke(null, (Object) arguments);
        } catch (InvocationTargetException error) {
            throw error.getCause();
        }
    }

    private static void administer(Admin admin, String action, List<String> words) throws Exception {
        switch (action) {
            case "brokers" -> System.out.print(admin.describeCluster().nodes().get().size());
            case "create" -> create(admin, words);
            case "leaders" -> printLeaders(admin, words);
            case "delete" -> admin.deleteTopics(words).all().get();
            default -> throw new IllegalArgumentException(action);
        }
    }

    /** The words are the number of partitions, and then names of topics and settings as KEY=VALUE. */
    private static void create(Admin admin, List<String> words) throws Exception {
        int partitions = Integer.parseInt(words.get(0));
        var settings = new HashMap<String, String>();
        words.stream().map(word -> word.split("=")).filter(pair -> pair.length == 2)
                .forEach(pair -> settings.put(pair[0], pair[1]));
        var topics = words.stream().skip(1).filter(word -> !word.contains("="))
                .map(name -> new NewTopic(name, partitions, REPLICAS).configs(settings));
        admin.createTopics(topics.toList()).all().get();
    }

    /** Prints nothing unless each partition has a leader that responds, and all its replicas in sync. */
    private static void printLeaders(Admin admin, List<String> topics) throws Exception {
        var offsets = new HashMap<TopicPartition, OffsetSpec>();
        var leaders = new StringBuilder();
        try {
            for (var topic : admin.describeTopics(topics).allTopicNames().get().values()) {
                for (var partition : topic.partitions()) {
                    if (partition.leader() == null || partition.isr().size() < REPLICAS) {
                        return;
                    }
                    offsets.put(new TopicPartition(topic.name(), partition.partition()), OffsetSpec.latest());
                    leaders.append(partition.leader().port()).append(' ');
                }
            }
            admin.listOffsets(offsets).all().get();
            System.out.print(leaders);
        } catch (ExecutionException error) {
            if (!(error.getCause() instanceof RetriableException)) {
                throw error;
            }
        }
    }
}
