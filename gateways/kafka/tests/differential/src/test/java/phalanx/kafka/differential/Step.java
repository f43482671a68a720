package phalanx.kafka.differential;

import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.StringJoiner;
import org.apache.kafka.common.IsolationLevel;

/**
 * One line of a program: a verb, words, and options of the form {@code name=value}.
 *
 * <p>{@link Run} lists the verbs. Any line can be left out, because a step without its topic or client is
 * skipped.
 */
record Step(String verb, List<String> words, Map<String, String> options) {
    /** A step names something that the program has not made. */
    static final class Skipped extends RuntimeException {
        private static final long serialVersionUID = 1;
    }

    static Step parse(String line) {
        var words = new ArrayList<String>();
        var options = new LinkedHashMap<String, String>();
        for (var word : line.strip().split("\\s+")) {
            var parts = word.split("=", 2);
            if (parts.length == 2) {
                options.put(parts[0], parts[1]);
            } else {
                words.add(word);
            }
        }
        return new Step(words.remove(0), words, options);
    }

    /** Reads a printed program. A comment begins with {@code #}. */
    static List<Step> parseAll(String text) {
        var lines = text.lines().map(line -> line.replaceFirst("#.*", ""));
        return lines.filter(line -> !line.isBlank()).map(Step::parse).toList();
    }

    static void skipUnless(boolean condition) {
        if (!condition) {
            throw new Skipped();
        }
    }

    String word(int index) {
        return words.get(index);
    }

    int number(int index) {
        return Integer.parseInt(word(index));
    }

    String option(String name, String fallback) {
        return options.getOrDefault(name, fallback);
    }

    int option(String name, int fallback) {
        return options.containsKey(name) ? Integer.parseInt(options.get(name)) : fallback;
    }

    IsolationLevel isolation() {
        return words.contains("committed") ? IsolationLevel.READ_COMMITTED : IsolationLevel.READ_UNCOMMITTED;
    }

    /** Whether it changes nothing, so that later steps can be compared although this one differs. */
    boolean isQuery() {
        return verb.matches("read|offset|committed|describe-.*|list-.*");
    }

    @Override
    public String toString() {
        var line = new StringJoiner(" ").add(verb);
        words.forEach(line::add);
        options.forEach((name, value) -> line.add(name + "=" + value));
        return line.toString();
    }
}
