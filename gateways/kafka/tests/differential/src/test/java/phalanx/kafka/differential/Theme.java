package phalanx.kafka.differential;

import java.util.Locale;

/** What a random program is mainly about. Slow and costly themes have small shares. */
enum Theme {
    LOG(25),
    TRANSACTIONS(45),
    SETTINGS(10),
    GROUPS(12),
    TIMEOUTS(3),
    COMPACTION(3),
    LARGE(2);

    private final int percent;

    Theme(int percent) {
        this.percent = percent;
    }

    static Theme named(String name) {
        return valueOf(name.toUpperCase(Locale.ROOT));
    }

    /** Any 100 consecutive seeds have each theme in its exact share. */
    static Theme of(long seed) {
        // The factor has no divisor in common with 100, and spreads the slow programs over the run.
        int rest = Math.floorMod(seed * 37, 100);
        for (var theme : values()) {
            rest -= theme.percent;
            if (rest < 0) {
                return theme;
            }
        }
        throw new AssertionError("the shares add up to less than 100");
    }
}
