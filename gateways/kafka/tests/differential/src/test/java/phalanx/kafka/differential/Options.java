package phalanx.kafka.differential;

import java.nio.file.Path;
import java.util.Optional;
import java.util.regex.Pattern;

/** The system properties of a run. docs/internals/gateway-tests.md describes them. */
final class Options {
    static final Path ROOT = Path.of(System.getenv("PHALANX_HARNESS"), "../..").normalize();
    static final Path FOLDER = ROOT.resolve("gateways/kafka/tests/differential");

    static final String SEEDS = System.getProperty("seeds", "1-100");
    static final Optional<Long> SECONDS = property("seconds").map(Long::valueOf);
    static final Optional<Path> SAVE = property("save").map(ROOT::resolve);
    static final Optional<Theme> THEME = property("theme").map(Theme::named);
    static final Path REPLAY = ROOT.resolve(System.getProperty("replay", FOLDER + "/programs"));
    static final int JOBS = Integer.getInteger("jobs", 24);
    static final int SHRUNK_KINDS_MAX = Integer.getInteger("shrink", 5);
    static final Pattern SHRUNK_KINDS = Pattern.compile(System.getProperty("kinds", ""));
    static final int TIMEOUT_MS = 1000 * Integer.getInteger("timeout", 60);
    static final boolean IGNORES_OFFSETS = Boolean.getBoolean("ignoreOffsets");
    static final boolean RUNS_KAFKA_TWICE = Boolean.getBoolean("kafkaTwice");
    static final boolean TRACES = Boolean.getBoolean("trace");

    private Options() {
    }

    private static Optional<String> property(String name) {
        return Optional.ofNullable(System.getProperty(name));
    }
}
