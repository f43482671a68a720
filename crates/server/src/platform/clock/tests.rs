//! Wall clocks that jump, and how machine time reacts.

use phalanx_levels::Feature;

use super::*;

#[derive(Default)]
struct FakeClock(Mutex<(Duration, Duration)>);

impl FakeClock {
    fn pass(&self, ms: u64) {
        self.pass_ns(ms * 1_000_000);
    }
    fn pass_ns(&self, ns: u64) {
        let mut now = self.0.lock();
        now.0 += Duration::from_nanos(ns);
        now.1 += Duration::from_nanos(ns);
    }
    fn set_wall(&self, ms: u64) {
        self.0.lock().1 = Duration::from_millis(ms);
    }
}

impl Clock for FakeClock {
    fn monotonic(&self) -> Duration {
        self.0.lock().0
    }
    fn wall_ms(&self) -> u64 {
        self.0.lock().1.as_millis() as u64
    }
}

/// A clock that has been leading since `wall_ms`.
fn leading(wall_ms: u64) -> (Arc<FakeClock>, MachineClock) {
    let (fake, clock) = following(wall_ms);
    clock.adopt(wall_ms, clock.monotonic());
    clock.begin_term();
    (fake, clock)
}

fn following(wall_ms: u64) -> (Arc<FakeClock>, MachineClock) {
    let fake = Arc::new(FakeClock::default());
    fake.set_wall(wall_ms);
    let clock = MachineClock::new(fake.clone(), Arc::default(), Arc::default());
    (fake, clock)
}

#[test]
fn entries_name_the_feature_level_as_soon_as_every_node_knows_that_field() {
    let level = Arc::new(FeatureLevel::default());
    let clock = MachineClock::new(Arc::new(FakeClock::default()), Arc::clone(&level), Arc::default());
    let named = |known| {
        level.raise_to(known);
        clock.batch(Vec::new()).level
    };
    assert_eq!([named(1), named(2), named(3), named(2)], [0, 0, 3, 3]);
}

#[test]
fn wall_clock_step_pulls_by_at_most_five_percent() {
    let (fake, clock) = leading(1_000_000);
    assert_eq!(clock.now_ms(), 1_000_000);
    fake.set_wall(9_000_000);
    fake.pass(1000);
    assert_eq!(clock.now_ms(), 1_001_050);
    fake.set_wall(0);
    fake.pass(1000);
    assert_eq!(clock.now_ms(), 1_002_000);
}

#[test]
fn a_wall_clock_that_is_not_believed_pulls_nothing() {
    let (fake, clock) = leading(1_000_000);
    clock.set_wall_trusted(false);
    fake.set_wall(9_000_000);
    fake.pass(1000);
    assert_eq!(clock.now_ms(), 1_001_000);
    clock.set_wall_trusted(true);
    fake.pass(1000);
    assert_eq!(clock.now_ms(), 1_002_050);
}

#[test]
fn slew_adds_up_over_many_short_reads() {
    let (fake, clock) = leading(1_000_000);
    fake.set_wall(9_000_000);
    for _ in 0..1000 {
        fake.pass(1);
        let _ = clock.now_ms();
    }
    assert_eq!(clock.now_ms(), 1_001_050);
}

#[test]
fn looking_often_costs_no_time() {
    let (fake, clock) = leading(1_000_000);
    for _ in 0..1_000_000 {
        fake.pass_ns(700);
        let _ = clock.now_ms();
    }
    // The wall clock has a resolution of 1 ms, and slews by less than that.
    assert!((1_000_699..=1_000_700).contains(&clock.now_ms()), "{}", clock.now_ms());
}

#[test]
fn time_goes_on_while_the_group_is_idle() {
    let (fake, clock) = following(5_000);
    clock.observe(5_000);
    fake.pass(700);
    clock.begin_term();
    assert_eq!(clock.now_ms(), 5_700);
}

#[test]
fn restarted_replica_takes_the_time_that_is_adopted_and_no_other() {
    let (fake, clock) = following(3_600_000);
    clock.observe(1_000);
    assert!(!clock.is_in_step());
    clock.adopt(8_000, clock.monotonic());
    assert!(clock.is_in_step());
    clock.adopt(90_000, clock.monotonic());
    fake.pass(10);
    clock.begin_term();
    assert_eq!(clock.now_ms(), 8_010);
}

#[test]
fn adopted_time_is_never_before_an_applied_entry() {
    let (_fake, clock) = following(3_600_000);
    clock.observe(5_000);
    clock.adopt(1_000, clock.monotonic());
    assert_eq!(clock.now_ms(), 5_000);
}

#[test]
fn takeover_does_not_jump_to_the_wall_clock() {
    let (_fake, clock) = following(3_600_000);
    clock.observe(1_000);
    clock.begin_term();
    assert_eq!(clock.now_ms(), 1_000);
}

#[test]
fn late_entry_does_not_set_a_follower_back() {
    let (fake, clock) = following(0);
    clock.observe(100_000);
    fake.pass(60_000);
    clock.observe(100_500); // after a minute's partition
    clock.observe(159_900);
    assert_eq!(clock.now_ms(), 160_000);
}

#[test]
fn follower_goes_along_with_a_leader_that_is_slewed_back() {
    let (fake, clock) = following(0);
    for second in 0..600 {
        clock.observe(1_000_000 + second * 950);
        fake.pass(1_000);
    }
    let leader = 1_000_000 + 600 * 950;
    let ahead = clock.now_ms() - leader;
    assert!(ahead <= 50 * 2 * OFFSET_WINDOW.as_secs() + 50, "{ahead} ms ahead after ten minutes");
}

#[test]
fn never_behind_an_applied_entry_and_never_back() {
    let (fake, clock) = leading(1_000);
    clock.observe(50_000);
    assert!(clock.now_ms() >= 50_000);
    fake.set_wall(0);
    let before = clock.now_ms();
    fake.pass(10);
    assert!(clock.now_ms() >= before);
}

/// A leader's clock at the feature level from which on entries carry the time of day.
fn at_level_three(wall_ms: u64) -> (Arc<FakeClock>, Arc<TimeOfDay>, MachineClock) {
    let (fake, level, day) = (Arc::new(FakeClock::default()), FeatureLevel::default(), Arc::default());
    fake.set_wall(wall_ms);
    level.raise_to(Feature::LevelInBatches.level());
    let clock = MachineClock::new(fake.clone(), Arc::new(level), Arc::clone(&day));
    clock.adopt_wall(wall_ms, clock.monotonic());
    clock.begin_term();
    (fake, day, clock)
}

#[test]
fn no_wall_clock_pulls_machine_time_where_entries_have_the_time_of_day() {
    let (fake, _, clock) = at_level_three(1_000_000);
    for wall_ms in [9_000_000, 0] {
        fake.set_wall(wall_ms);
        fake.pass(1_000);
    }
    assert_eq!(clock.now_ms(), 1_002_000);
}

#[test]
fn an_entry_says_how_far_the_time_of_day_is_and_what_clocks_always_differ_by_is_left_out() {
    let (fake, day, clock) = at_level_three(1_000_000);
    let told = |wall_ms: u64| {
        day.update(wall_ms, fake.monotonic(), 0, 0);
        (clock.batch(Vec::new()).wall_offset_ms, clock.has_new_wall_offset())
    };
    assert_eq!(told(1_000_000 + CORRECTION_MIN_MS - 1), (0, false));
    assert_eq!(told(4_600_000), (3_600_000, true));
    clock.observe_wall(WallClock::new(3_600_000, 1));
    assert_eq!(told(4_600_001), (3_600_000, false), "the entry that said so was applied");
}

#[test]
fn after_a_start_of_the_whole_cluster_machine_time_goes_on_by_what_has_passed() {
    let (_, clock) = following(5_000_000);
    clock.observe(1_000_000);
    clock.observe_wall(WallClock::new(3_600_000, 1));
    clock.adopt_wall(4_700_000, clock.monotonic());
    assert_eq!(clock.now_ms(), 1_100_000);
}

#[test]
fn a_leader_regains_what_a_failover_has_lost_and_stored_times_stay() {
    let (fake, day, clock) = at_level_three(1_000_000);
    clock.observe_wall(WallClock::new(0, 1));
    day.update(1_000_030, fake.monotonic(), 0, 0);
    fake.pass(100);
    assert_eq!(clock.now_ms(), 1_000_105, "it runs at most 5 % fast");
    for _ in 0..2 {
        fake.pass(1_000);
        let batch = clock.batch(Vec::new());
        assert_eq!((Some(batch.now_ms), batch.wall_offset_ms), (day.at(fake.monotonic()), 0));
    }
}

#[test]
fn machine_time_follows_no_time_of_day_that_is_behind_or_was_set() {
    for wall_ms in [999_970, 1_000_000 + CORRECTION_MIN_MS] {
        let (fake, day, clock) = at_level_three(1_000_000);
        clock.observe_wall(WallClock::new(0, 1));
        day.update(wall_ms, fake.monotonic(), 0, 0);
        fake.pass(1_000);
        assert_eq!(clock.now_ms(), 1_001_000);
    }
}
