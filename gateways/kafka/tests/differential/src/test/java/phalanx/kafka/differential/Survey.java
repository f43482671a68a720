package phalanx.kafka.differential;

import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.util.Collections;
import java.util.Comparator;
import java.util.EnumMap;
import java.util.HashSet;
import java.util.Iterator;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Function;
import java.util.stream.Collectors;

/** Compares many programs side by side, and prints the shortest program for each kind of difference. */
final class Survey {
    private static final int SHOWN_NAMES_MAX = 8;
    private static final int PROGRESS_PROGRAMS = 250;
    private static final int FILE_STEM_CHARACTERS_MAX = 60;

    private interface Job {
        void run(String item, Comparison comparison) throws Exception;
    }

    private final Servers servers;
    /** For each kind, its first difference in each program that has one, by the program's name. */
    private final Map<String, Map<String, Difference>> kinds = new TreeMap<>();
    private final Map<Harmless, Integer> harmlessCounts = new EnumMap<>(Harmless.class);
    private final Set<String> differing = new HashSet<>();
    private int programCount;

    Survey(Servers servers) {
        this.servers = servers;
    }

    /** Returns the kinds of differences that are not harmless. */
    Set<String> run(Iterator<String> names, Function<String, List<Step>> programs) throws Exception {
        var before = servers.cpuMs();
        inParallel(names, (name, comparison) -> note(name, comparison.differences(programs.apply(name))));
        var after = servers.cpuMs();
        printCounts();
        System.out.printf(
                "# CPU ms per program: clients %d, Kafka %d, Phalanx %d%n%n",
                (after[0] - before[0]) / Math.max(1, programCount),
                (after[1] - before[1]) / Math.max(1, programCount),
                (after[2] - before[2]) / Math.max(1, programCount));
        var wanted = kinds.keySet().stream().filter(Options.SHRUNK_KINDS.asPredicate());
        var shrunk = wanted.limit(Options.SHRUNK_KINDS_MAX).toList();
        for (var kind : kinds.keySet()) {
            if (!shrunk.contains(kind)) {
                print(kind, "Not shrunk", shortest(kind).getValue());
            }
        }
        inParallel(shrunk.iterator(), (kind, comparison) ->
                print(kind, "Shrunk", Shrinker.shrink(shortest(kind).getValue(), comparison::differences)));
        assertTrue(servers.areAlive(), "a server has ended");
        return kinds.keySet();
    }

    private synchronized void note(String name, List<Difference> differences) {
        for (var difference : differences) {
            var harmless = Harmless.of(difference);
            if (harmless.isPresent()) {
                harmlessCounts.merge(harmless.get(), 1, Integer::sum);
            } else {
                differing.add(name);
                var found = kinds.computeIfAbsent(difference.kind(), _ -> new TreeMap<>());
                if (found.putIfAbsent(name, difference) == null) {
                    // A long run shows what it finds without waiting for its end.
                    System.out.printf("# %s at %s%n%s", name, difference.step(), difference.outcomes());
                }
            }
        }
        if (++programCount % PROGRESS_PROGRAMS == 0) {
            printCounts();
        }
    }

    private void printCounts() {
        var format = "# %d programs, %d differ. Harmless steps: %s%n";
        System.out.printf(format, programCount, differing.size(), harmlessCounts);
    }

    private Map.Entry<String, Difference> shortest(String kind) {
        var found = kinds.get(kind).entrySet();
        return Collections.min(found, Comparator.comparing(entry -> entry.getValue().program().size()));
    }

    private void print(String kind, String form, Difference difference) throws IOException {
        var names = kinds.get(kind).keySet();
        var text = "## %s%n# In %d programs, such as %s. %s, from %s:%n%s".formatted(
                kind,
                names.size(),
                names.stream().limit(SHOWN_NAMES_MAX).collect(Collectors.joining(",")),
                form,
                shortest(kind).getKey(),
                difference);
        System.out.println(text);
        if (Options.SAVE.isPresent()) {
            var stem = kind.toLowerCase(Locale.ROOT).replaceAll("[^a-z0-9]+", "-");
            stem = stem.substring(0, Math.min(stem.length(), FILE_STEM_CHARACTERS_MAX));
            // The steps are part of the name, or a later finding would replace the test of an earlier one.
            var name = "%s-%08x.txt".formatted(stem, (kind + difference.program()).hashCode());
            var file = Files.writeString(Files.createDirectories(Options.SAVE.get()).resolve(name), text);
            System.out.printf("# Saved %s. To keep it as a test, commit it in `programs`.%n", file);
        }
    }

    /** Returns null after the last item. */
    private static String next(Iterator<String> items) {
        synchronized (items) {
            return items.hasNext() ? items.next() : null;
        }
    }

    private void inParallel(Iterator<String> items, Job job) throws Exception {
        var hasFailed = new AtomicBoolean();
        Callable<Void> worker = () -> {
            var item = next(items);
            if (item == null) {
                // A worker without work must not open clients.
                return null;
            }
            try (var comparison = new Comparison(servers)) {
                for (; item != null && !hasFailed.get() && servers.areAlive(); item = next(items)) {
                    try {
                        job.run(item, comparison);
                    } catch (RuntimeException error) {
                        hasFailed.set(true);
                        throw new AssertionError("cannot run " + item, error);
                    }
                }
            }
            return null;
        };
        var pool = Executors.newFixedThreadPool(Options.JOBS);
        try {
            for (var result : pool.invokeAll(Collections.nCopies(Options.JOBS, worker))) {
                result.get();
            }
        } finally {
            pool.shutdownNow();
        }
    }
}
