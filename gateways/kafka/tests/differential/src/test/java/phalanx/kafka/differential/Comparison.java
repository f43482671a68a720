package phalanx.kafka.differential;

import java.util.ArrayList;
import java.util.List;

/** Runs one program at a time, first on Kafka and then on Phalanx. */
final class Comparison implements AutoCloseable {
    private final Clients kafka;
    private final Clients phalanx;

    Comparison(Servers servers) {
        kafka = new Clients(servers.kafka.address());
        phalanx = new Clients((Options.RUNS_KAFKA_TWICE ? servers.kafka : servers.phalanx).address());
    }

    /** The differences up to the first one after which the servers' states may differ. */
    List<Difference> differences(List<Step> program) throws Exception {
        var expected = outcomesOnKafka(program);
        var differences = new ArrayList<Difference>();
        var run = new Run(phalanx);
        try {
            for (int index = 0; index < expected.size(); index++) {
                var outcome = run.outcome(program.get(index));
                // A step that hangs on both servers has tested nothing, so it must not pass.
                var hasTimedOut = Run.hasTimedOut(outcome);
                if (hasTimedOut || !compared(outcome).equals(compared(expected.get(index)))) {
                    var taken = program.subList(0, index + 1);
                    differences.add(new Difference(taken, expected.get(index), outcome));
                    if (hasTimedOut || !program.get(index).isQuery()) {
                        break;
                    }
                }
            }
        } finally {
            run.cleanUp();
        }
        return differences;
    }

    @Override
    public void close() {
        kafka.close();
        phalanx.close();
    }

    private List<String> outcomesOnKafka(List<Step> program) throws Exception {
        var outcomes = new ArrayList<String>();
        var trace = new StringBuilder();
        var run = new Run(kafka);
        try {
            for (var step : program) {
                var outcome = run.outcome(step);
                outcomes.add(outcome);
                trace.append(step).append("  # ").append(outcome).append('\n');
                if (Run.hasTimedOut(outcome)) {
                    break;
                }
            }
        } finally {
            run.cleanUp();
        }
        if (Options.TRACES) {
            System.out.println(trace);
        }
        return outcomes;
    }

    private static String compared(String outcome) {
        return Options.IGNORES_OFFSETS ? Difference.withoutOffsets(outcome) : outcome;
    }
}
