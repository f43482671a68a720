package phalanx.kafka.differential;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.time.Duration;
import java.util.Iterator;
import java.util.List;
import java.util.Random;
import java.util.Set;
import java.util.TreeMap;
import java.util.function.Function;
import java.util.stream.LongStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;

/** Apache Kafka judges Phalanx: each step of a program must have the same outcome on both. */
class DifferentialTest {
    /** Both servers set up their coordinators on first use, which would eat into a short timeout. */
    private static final String WARM_UP = """
            topic t 1
            set-offset t-0 0
            producer p id=x
            """;

    /** Fresh first seeds lie below this, so that two searches hardly ever share a program. */
    private static final long FRESH_SEED_END = 1_000_000_000_000L;

    private static Servers servers;

    @BeforeAll
    static void start() throws Exception {
        servers = new Servers();
        try (var comparison = new Comparison(servers)) {
            assertEquals(List.of(), comparison.differences(Step.parseAll(WARM_UP)));
        }
    }

    @AfterAll
    static void stop() throws Exception {
        if (servers != null) {
            servers.stop();
        }
    }

    @Test
    void fixedProgramsHaveTheSameOutcomes() throws Exception {
        var programs = new TreeMap<String, List<Step>>();
        try (var files = Files.walk(Options.REPLAY, 1)) {
            for (var file : files.filter(Files::isRegularFile).toList()) {
                programs.put(file.getFileName().toString(), Step.parseAll(Files.readString(file)));
            }
        }
        check(programs.keySet().iterator(), programs::get);
    }

    @Test
    void randomProgramsHaveTheSameOutcomes() throws Exception {
        var seeds = Options.SECONDS.map(DifferentialTest::freshSeeds).orElseGet(DifferentialTest::namedSeeds);
        check(seeds.mapToObj(Long::toString).iterator(), name -> {
            long seed = Long.parseLong(name);
            return Generator.program(seed, Options.THEME.orElse(Theme.of(seed)));
        });
    }

    @Test
    void fetchSessionsHaveTheSameOutcomes() throws Exception {
        var expected = FetchSessions.outcomes(servers.kafka.address());
        assertEquals(expected, FetchSessions.outcomes(servers.phalanx.address()));
    }

    private static LongStream namedSeeds() {
        var seeds = LongStream.builder();
        for (var range : Options.SEEDS.split(",")) {
            var ends = Stream.of(range.split("-", 2)).mapToLong(Long::parseLong).toArray();
            LongStream.rangeClosed(ends[0], ends[ends.length - 1]).forEach(seeds);
        }
        return seeds.build();
    }

    /** The stream reads the clock when a seed is taken, so it must not be collected beforehand. */
    private static LongStream freshSeeds(long seconds) {
        long first = new Random().nextLong(FRESH_SEED_END);
        System.out.printf("# Seeds from %d, for %d s%n", first, seconds);
        long endNs = System.nanoTime() + Duration.ofSeconds(seconds).toNanos();
        return LongStream.iterate(first, _ -> System.nanoTime() - endNs < 0, seed -> seed + 1);
    }

    private static void check(Iterator<String> names, Function<String, List<Step>> programs)
            throws Exception {
        assertTrue(names.hasNext(), "no program is selected");
        var kinds = new Survey(servers).run(names, programs);
        assertEquals(Set.of(), kinds, "run a printed program again with -Dseeds=SEED or -Dreplay=FILE");
    }
}
