package phalanx.kafka.differential;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import org.junit.jupiter.api.Test;

/** What the differential test makes of a difference. These tests need no server. */
class ReportTest {
    @Test
    void aPrintedProgramIsReadBackAsItsSeedMadeIt() {
        for (long seed = 0; seed < 100; seed++) {
            var printed = new Difference(Generator.program(seed, Theme.of(seed)), "#1", "#2").toString();
            assertEquals(Generator.program(seed, Theme.of(seed)), Step.parseAll(printed));
        }
    }

    @Test
    void shrinkingKeepsOnlyWhatTheSameKindOfDifferenceNeeds() throws Exception {
        var program = Step.parseAll("""
                send p t-0 a:1@-100 b:null@-100 c:3@-100 headers=h:1
                offset t-0 committed latest
                send p t-0 a:4@-100
                read t-0 committed
                """);
        Shrinker.Judge judge = steps ->
                List.of(new Difference(steps, "a b", steps.toString().contains("b:null") ? "b a" : "a"));
        var shrunk = Shrinker.shrink(judge.differences(program).getFirst(), judge);
        assertEquals(Step.parseAll("send p t-0 b:null@-100\nread t-0 committed"), shrunk.program());
    }

    @Test
    void aHarmlessDifferenceHidesNoOtherInItsStep() {
        var program = Step.parseAll("describe-transaction x");
        var kafka = "Ongoing [__consumer_offsets-0, t-0]";
        assertTrue(Harmless.of(new Difference(program, kafka, "Ongoing [t-0]")).isPresent());
        assertFalse(Harmless.of(new Difference(program, kafka, "Ongoing []")).isPresent());
        assertFalse(Harmless.of(new Difference(program, "TimeoutException", "TimeoutException")).isPresent());
    }
}
