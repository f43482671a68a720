package phalanx.kafka.differential;

import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;

/** Removes steps, then options and records, for as long as a difference of the same kind remains. */
final class Shrinker {
    private static final int RUNS_MAX = 60;
    /** No run begins after this time. Each run that shows a missing response waits for a whole timeout. */
    private static final Duration TIME_MAX = Duration.ofMinutes(5);
    /** The index of the first record among the words of {@code send}. */
    private static final int FIRST_RECORD = 2;

    interface Judge {
        List<Difference> differences(List<Step> program) throws Exception;
    }

    private final Judge judge;
    private final Instant deadline = Instant.now().plus(TIME_MAX);
    private Difference smallest;
    private int runCount;

    private Shrinker(Difference difference, Judge judge) {
        this.judge = judge;
        smallest = difference;
    }

    static Difference shrink(Difference difference, Judge judge) throws Exception {
        var shrinker = new Shrinker(difference, judge);
        shrinker.removeQueries();
        shrinker.removeSteps();
        shrinker.simplifySteps();
        shrinker.removeSteps();
        return shrinker.smallest;
    }

    private void removeQueries() throws Exception {
        var program = new ArrayList<>(smallest.program());
        if (program.subList(0, program.size() - 1).removeIf(Step::isQuery)) {
            adopt(program);
        }
    }

    /** It goes backwards, so that the uses of a client are gone when the client has its turn. */
    private void removeSteps() throws Exception {
        for (int index = length() - 2; index >= 0; index = Math.min(index - 1, length() - 2)) {
            var program = new ArrayList<>(smallest.program());
            program.remove(index);
            adopt(program);
        }
    }

    private void simplifySteps() throws Exception {
        int index = 0;
        while (index < length()) {
            if (!simplify(index)) {
                index++;
            }
        }
    }

    private boolean simplify(int index) throws Exception {
        var program = new ArrayList<>(smallest.program());
        for (var simpler : simplerSteps(program.get(index))) {
            program.set(index, simpler);
            if (adopt(program)) {
                return true;
            }
        }
        return false;
    }

    private static List<Step> simplerSteps(Step step) {
        var steps = new ArrayList<Step>();
        for (var name : step.options().keySet()) {
            var options = new LinkedHashMap<>(step.options());
            options.remove(name);
            steps.add(new Step(step.verb(), step.words(), options));
        }
        if (step.verb().equals("send") && step.words().size() > FIRST_RECORD + 1) {
            for (int index = FIRST_RECORD; index < step.words().size(); index++) {
                var words = new ArrayList<>(step.words());
                words.remove(index);
                steps.add(new Step(step.verb(), words, step.options()));
            }
        }
        return steps;
    }

    private boolean adopt(List<Step> program) throws Exception {
        if (++runCount > RUNS_MAX || Instant.now().isAfter(deadline)) {
            return false;
        }
        for (var difference : judge.differences(List.copyOf(program))) {
            if (difference.kind().equals(smallest.kind()) && Harmless.of(difference).isEmpty()) {
                smallest = difference;
                return true;
            }
        }
        return false;
    }

    private int length() {
        return smallest.program().size();
    }
}
