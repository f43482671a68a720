package phalanx.kafka.differential;

import java.util.List;
import java.util.StringJoiner;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** A program whose last step has two outcomes, or one that Kafka does not finish. */
record Difference(List<Step> program, String kafka, String phalanx) {
    private static final Pattern OFFSET = Pattern.compile("#-?\\d+");
    private static final Pattern ERROR = Pattern.compile("[\\w/]+Exception");
    /** The words of a step that select what it does, as opposed to names and numbers. */
    private static final Pattern MODE = Pattern.compile("(un)?committed|earliest|latest|max-timestamp");

    static String withoutOffsets(String outcome) {
        return OFFSET.matcher(outcome).replaceAll("");
    }

    Step step() {
        return program.getLast();
    }

    /** Differences of one kind probably have one cause. They are counted together, and shrinking keeps it. */
    String kind() {
        var subject = new StringJoiner(" ").add(step().verb());
        step().words().stream().filter(MODE.asMatchPredicate()).forEach(subject::add);
        if (step().verb().equals("alter")) {
            step().options().keySet().forEach(subject::add);
        }
        return subject + ": " + symptom();
    }

    /** {@link Step#parseAll} reads this form. */
    @Override
    public String toString() {
        var lines = program.stream().map(step -> step + "\n").collect(Collectors.joining());
        return lines + outcomes();
    }

    String outcomes() {
        return "#   Kafka:   " + kafka + "\n#   Phalanx: " + phalanx + "\n";
    }

    private String symptom() {
        if (Run.hasTimedOut(kafka)) {
            return "no outcome on Kafka";
        }
        if (!errors(kafka).equals(errors(phalanx))) {
            return errors(phalanx) + " instead of " + errors(kafka);
        }
        if (withoutOffsets(kafka).equals(withoutOffsets(phalanx))) {
            return "other offsets";
        }
        return sortedWords(kafka).equals(sortedWords(phalanx)) ? "another order" : "another result";
    }

    private static String errors(String outcome) {
        var names = ERROR.matcher(outcome).results().map(MatchResult::group).distinct().sorted().toList();
        return names.isEmpty() ? "success" : String.join(" and ", names);
    }

    private static List<String> sortedWords(String outcome) {
        return Stream.of(withoutOffsets(outcome).split(" ")).sorted().toList();
    }
}
