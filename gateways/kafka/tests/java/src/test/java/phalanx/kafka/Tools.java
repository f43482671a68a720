package phalanx.kafka;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.util.ArrayList;
import java.util.List;
import java.util.regex.Pattern;
import org.apache.kafka.common.utils.internals.Exit;

/**
 * Runs Kafka's command-line tools in this JVM, against these servers.
 *
 * <p>A command is a class below {@code org.apache.kafka.tools} and its arguments, separated by spaces.
 */
record Tools(String servers) {
    /** The output has standard output and standard error, with one space for each run of blanks. */
    record Outcome(int status, String output) {
    }

    /** Ends a tool in place of the JVM. */
    private static final class Exited extends Error {
        private static final long serialVersionUID = 1;
    }

    /** The command must succeed, and print a match for each pattern. Returns its output. */
    String succeeds(String command, String... patterns) throws Exception {
        var outcome = run(command);
        assertEquals(0, outcome.status(), command + ": " + outcome.output());
        return matching(command, outcome, patterns);
    }

    /** The command must fail, and print a match for each pattern. */
    void fails(String command, String... patterns) throws Exception {
        var outcome = run(command);
        assertNotEquals(0, outcome.status(), command + ": " + outcome.output());
        matching(command, outcome, patterns);
    }

    Outcome run(String command) throws Exception {
        var words = new ArrayList<>(List.of(command.split(" ")));
        var tool = words.remove(0);
        // Only this tool wants its subcommand first.
        words.addAll(tool.equals("ClusterTool") ? 1 : 0, List.of("--bootstrap-server", servers));
        var main = Class.forName("org.apache.kafka.tools." + tool).getMethod("main", String[].class);
        var output = new ByteArrayOutputStream();
        var capture = new PrintStream(output, true, UTF_8);
        var out = System.out;
        var err = System.err;
        // Some tools catch what is thrown here and exit again, so the first status counts.
        var statuses = new ArrayList<Integer>();
        Exit.setExitProcedure((status, _) -> {
            statuses.add(status);
            capture.close();
            throw new Exited();
        });
        System.setOut(capture);
        System.setErr(capture);
        try {
            main.invoke(null, (Object) words.toArray(String[]::new));
            statuses.add(0);
        } catch (InvocationTargetException thrown) {
            thrown.getCause().printStackTrace(capture);
            statuses.add(1);
        } finally {
            System.setOut(out);
            System.setErr(err);
            Exit.resetExitProcedure();
        }
        return new Outcome(statuses.getFirst(), output.toString(UTF_8).replaceAll("[ \t]+", " ").strip());
    }

    private static String matching(String command, Outcome outcome, String... patterns) {
        for (var pattern : patterns) {
            boolean isFound = Pattern.compile(pattern, Pattern.MULTILINE).matcher(outcome.output()).find();
            assertTrue(isFound, command + " has not printed " + pattern + ": " + outcome.output());
        }
        return outcome.output();
    }
}
