package phalanx.harness;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.TestWatcher;

/**
 * Three real nodes, numbered from 1, for the tests of one class. Their logs are shown after a failure.
 *
 * <p>Keep it in a static field with {@code @RegisterExtension}. {@code testing/harness/cluster} runs the
 * nodes, and stops them when its standard input is closed, so they do not outlive a test that is killed.
 */
public final class Cluster implements BeforeAllCallback, AfterAllCallback, TestWatcher {
    public static final List<Integer> NODES = List.of(1, 2, 3);

    /** A user's password, and its access key. */
    public record User(String name, String password, String keyId, String keySecret) {
    }

    private final List<String> command = new ArrayList<>();
    private Process harness;
    private List<String> addresses;

    /** Each node serves this section of {@code [gateway]}, with further keys such as {@code "a = 1"}. */
    public Cluster(String gateway, int shards, String... keys) {
        command.addAll(List.of(System.getenv("PHALANX_HARNESS") + "/cluster", "--shards=" + shards, gateway));
        command.addAll(List.of(keys));
    }

    /** Enables access rules. Commands then run as the administrator. */
    public Cluster secured() {
        command.add("--secured");
        return this;
    }

    /** Enables access rules and TLS. The certificate is for {@code localhost} and 127.0.0.1. */
    public Cluster tls() {
        command.add("--tls");
        return this;
    }

    /** What clients must trust, with {@link #tls}. */
    public Authority authority() {
        return new Authority(Path.of(request("authority")));
    }

    /** Each rule is two words: the allowed actions and the names, as in {@code "send,receive", "*"}. */
    public User createUser(String name, String... rules) {
        var words = new ArrayList<>(List.of("user", name));
        words.addAll(List.of(rules));
        var secrets = request(String.join("\t", words)).split("\t");
        return new User(name, secrets[0], secrets[1], secrets[2]);
    }

    /** {@code HOST:PORT} of each node's gateway. */
    public List<String> addresses() {
        return addresses;
    }

    public String address(int node) {
        return addresses.get(node - 1);
    }

    /** The address whose port {@code {second_port}} stands for in the gateway's keys. */
    public String secondAddress(int node) {
        return request("second\t" + node);
    }

    /** Kills a node with SIGKILL, and waits until its process has ended. */
    public void kill(int node) {
        request("kill\t" + node);
    }

    /** Starts a killed node, and waits until all are ready. */
    public void restart(int node) {
        request("restart\t" + node);
    }

    /** Runs a command of {@code phalanx}, which must succeed. */
    public void run(String... words) {
        ask("", words);
    }

    /** One field of the JSON output of a command that must succeed. */
    public String ask(String field, String... words) {
        return request("ask\t" + field + "\t" + String.join("\t", words));
    }

    /** The node that leads a queue. */
    public int leader(String queue) {
        return Integer.parseInt(ask("leader_node", "queue", "info", queue));
    }

    /** Starts a load balancer that gives each connection to the first of these nodes that accepts it. */
    public String startBalancer(List<Integer> nodes) {
        return request("balance\t" + String.join("\t", nodes.stream().map(String::valueOf).toList()));
    }

    /** The node that has got the load balancer's latest connection. */
    public int balancedNode() {
        return Integer.parseInt(request("balanced"));
    }

    @Override
    public void beforeAll(ExtensionContext context) throws IOException {
        harness = new ProcessBuilder(command).redirectError(ProcessBuilder.Redirect.INHERIT).start();
        addresses = List.of(readLine().split(","));
    }

    @Override
    public void afterAll(ExtensionContext context) throws IOException, InterruptedException {
        // JUnit also calls this when `beforeAll` has failed.
        if (harness != null) {
            harness.getOutputStream().close();
            harness.waitFor();
        }
    }

    @Override
    public void testFailed(ExtensionContext context, Throwable cause) {
        request("failed");
    }

    private synchronized String request(String line) {
        try {
            harness.getOutputStream().write((line + "\n").getBytes(UTF_8));
            harness.getOutputStream().flush();
            var response = readLine().split("\t", 2);
            if (!response[0].equals("ok")) {
                throw new AssertionError(line.replace('\t', ' ') + ": " + response[1]);
            }
            return response[1];
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    private String readLine() throws IOException {
        var line = harness.inputReader(UTF_8).readLine();
        if (line == null) {
            throw new IOException("the cluster has ended; standard error has the reason");
        }
        return line;
    }
}
