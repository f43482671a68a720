package example;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import org.junit.jupiter.api.Test;

/** Checks what the guide says about {@link PhalanxDev}. Users need not copy this file. */
class PhalanxDevTest {
    @Test
    void twoNodesHaveTheirOwnPortsAndOptions() throws Exception {
        try (var first = new PhalanxDev(); var second = new PhalanxDev("--region", "eu-west-1")) {
            assertNotEquals(first.environment.get("AMQP_URL"), second.environment.get("AMQP_URL"));
            assertEquals("eu-west-1", second.environment.get("AWS_REGION"));
        }
    }

    @Test
    void valuesHaveNoShellQuotes() throws Exception {
        try (var phalanx = new PhalanxDev()) {
            assertTrue(phalanx.environment.get("SERVICEBUS_CONNECTION_STRING").matches("Endpoint=.*=true"));
        }
    }

    @Test
    void theDataIsGoneWhenCloseReturns() throws Exception {
        Path data;
        try (var phalanx = new PhalanxDev()) {
            data = dataOf(phalanx);
            assertTrue(Files.exists(data));
        }
        assertFalse(Files.exists(data));
    }

    @Test
    void aFailedStartReportsTheReason() {
        var error = assertThrows(IOException.class, () -> new PhalanxDev("--apply", "missing.toml"));
        assertTrue(error.getMessage().matches("(?s).*did not start.*missing.toml.*"), error.getMessage());
    }

    @Test
    void aMissingBinaryIsNamed() throws Exception {
        var runner = runner();
        runner.environment().put("PHALANX_BINARY", "no-such-phalanx");
        var output = new String(runner.redirectErrorStream(true).start().getInputStream().readAllBytes());
        assertTrue(output.contains("Cannot run program \"no-such-phalanx\""), output);
    }

    @Test
    void aKilledJvmLeavesNothingBehind() throws Exception {
        var runner = runner().start();
        var data = Path.of(runner.inputReader().readLine());
        assertTrue(Files.exists(data));
        runner.destroyForcibly();
        // The suite's timeout ends this loop if the node stays.
        while (Files.exists(data)) {
            Thread.sleep(50);
        }
    }

    private static Path dataOf(PhalanxDev phalanx) {
        return Path.of(phalanx.environment.get("SERVICEBUS_CA_FILE")).getParent();
    }

    private static ProcessBuilder runner() {
        var java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
        return new ProcessBuilder(java, "-cp", System.getProperty("java.class.path"), Runner.class.getName());
    }

    /** A JVM that starts a node, prints its data directory, and never closes it. */
    static final class Runner {
        public static void main(String[] arguments) throws Exception {
            var phalanx = new PhalanxDev();
            System.out.println(dataOf(phalanx));
            // Keeps the JVM alive for as long as the test needs to kill it.
            Thread.sleep(600_000);
        }
    }
}
