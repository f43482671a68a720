package example;

import static java.util.concurrent.TimeUnit.SECONDS;

import java.io.IOException;
import java.nio.file.Files;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;

/** An empty Phalanx node on free ports. It stops on close(), or when the JVM exits or is killed. */
public final class PhalanxDev implements AutoCloseable {
    /** The addresses by variable name, such as AMQP_URL or KAFKA_BOOTSTRAP_SERVERS. */
    public final Map<String, String> environment = new HashMap<>();
    private final Process process;

    public PhalanxDev(String... options) throws IOException {
        var command = new ArrayList<>(List.of(System.getenv().getOrDefault("PHALANX_BINARY", "phalanx")));
        command.addAll(List.of("dev", "--nodes=1", "--port=0", "--env", "--until-stdin-closes"));
        command.addAll(List.of(options));
        var log = Files.createTempFile("phalanx-dev", ".log");
        try {
            process = new ProcessBuilder(command).redirectError(log.toFile()).start();
            // The output ends when the node is ready, and is empty if the start has failed.
            var output = new CompletableFuture<List<String>>().completeOnTimeout(List.of(), 120, SECONDS);
            new Thread(() -> output.complete(process.inputReader().lines().toList())).start();
            for (var line : output.join()) {
                var pair = line.substring("export ".length()).split("=", 2);
                environment.put(pair[0], pair[1].replace("'", ""));
            }
            if (environment.isEmpty()) {
                close();
                throw new IOException("phalanx dev did not start:\n" + Files.readString(log));
            }
        } finally {
            Files.delete(log);
        }
    }

    /** Stops the node, and waits until it has deleted its data. */
    @Override
    public void close() {
        process.toHandle().destroy();
        process.onExit().completeOnTimeout(process, 30, SECONDS).join().destroyForcibly();
    }
}
