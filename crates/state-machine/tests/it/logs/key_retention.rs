//! Compacted topics that keep tombstones, and whose keys expire.

use phalanx_state_machine::limits::TRIM_PER_ENTRY_MAX;

use super::*;
use crate::support::Driver;

/// A message; its offset is its index.
struct Published {
    key: &'static str,
    is_tombstone: bool,
    at_ms: u64,
}

pub fn send(messages: Vec<NewMessage>) -> CommandKind {
    CommandKind::Send(Send { uid: TOPIC, messages, ..Send::default() })
}

pub fn offsets(machine: &Machine) -> Vec<u64> {
    invariants::check(machine).unwrap();
    machine.log_view(TOPIC).unwrap().fetch(0, u64::MAX).0.iter().map(|one| one.offset).collect()
}

fn check(history: &History, settings: &QueueSettings, all: &[Published], trimmed_before: u64) {
    let readable = offsets(&history.replicas.steady.machine);
    assert_eq!(readable, offsets(&history.replicas.restarting));
    for (index, one) in all.iter().enumerate() {
        let age_ms = history.replicas.steady.now_ms - one.at_ms;
        let is_expired = age_ms >= settings.key_ttl_ms || (index as u64) < trimmed_before;
        let is_newest = all[index + 1..].iter().all(|later| later.key != one.key);
        let is_needed = !one.is_tombstone || age_ms < settings.tombstone_ms || index + 1 == all.len();
        let is_kept = !is_expired && (age_ms < settings.retain_ms || is_newest && is_needed);
        // A tombstone also stays while a subscription has an older message of its key.
        let may_stay = !is_expired && is_newest && history.subscription.is_some();
        if is_kept || !may_stay {
            assert_eq!(readable.contains(&(index as u64)), is_kept, "offset {index} in {readable:?}");
        }
    }
}

#[test]
fn keys_and_tombstones_stay_exactly_as_long_as_the_settings_say() {
    for seed in 0..HISTORIES {
        println!("seed {seed}");
        let mut history = History { replicas: Replicas::new(KIND, START_MS), ..History::new(seed) };
        let settings = QueueSettings {
            compact: true,
            retain_ms: *history.random.pick(&[0, 2_000, 9_000]),
            tombstone_ms: *history.random.pick(&[1_000, 5_000, u64::MAX]),
            key_ttl_ms: *history.random.pick(&[3_000, 12_000, u64::MAX]),
            ..QueueSettings::default()
        };
        history.apply(put_topic(1, settings.clone()));
        let mut all = Vec::new();
        let mut trimmed_before = 0;
        for _ in 0..STEPS {
            match history.random.below(20) {
                0..10 => {
                    let key = *history.random.pick(&KEYS[1..]);
                    let body_bytes = history.random.below(2);
                    history.apply(send(vec![message(key, body_bytes)]));
                    all.push(Published {
                        key,
                        is_tombstone: body_bytes == 0,
                        at_ms: history.replicas.steady.now_ms,
                    });
                }
                10 => history.toggle_subscription(),
                11 => {
                    let before = history.random.below(all.len() as u64 + 1);
                    history.apply(CommandKind::TrimTopic(TrimTopic {
                        uid: TOPIC,
                        before,
                        ..TrimTopic::default()
                    }));
                    trimmed_before = trimmed_before.max(before);
                }
                _ => history.replicas.steady.now_ms += 1_000 * history.random.below(4),
            }
            history.apply(CommandKind::Tick(Tick {}));
            check(&history, &settings, &all, trimmed_before);
        }
    }
}

#[test]
fn settings_that_come_later_act_on_what_the_topic_has_in_bounded_steps() {
    let mut driver = Driver::new(KIND);
    let before = QueueSettings { compact: true, retain_ms: 60_000, ..QueueSettings::default() };
    driver.one(put_topic(1, before.clone()));
    let count = 3 * TRIM_PER_ENTRY_MAX as u64;
    let keyed = |key: u64| NewMessage { group: key.to_string().into(), ..message("", 8) };
    driver.one(send((0..count).map(keyed).chain([message("deleted", 0)]).collect()));
    let compacted_bytes = 2 * keyed(0).payload.len() as u64;
    let without = QueueSettings { retain_ms: 0, ..before };
    driver.one(put_topic(2, QueueSettings { tombstone_ms: 1, compacted_bytes, ..without.clone() }));
    assert!(offsets(&driver.machine).len() >= TRIM_PER_ENTRY_MAX);
    for _ in 0..4 {
        driver.now_ms += 1_000;
        driver.one(CommandKind::Tick(Tick {}));
    }
    assert_eq!(offsets(&driver.machine), [count - 2, count - 1, count]);
    driver.one(put_topic(3, without));
    assert_eq!(offsets(&driver.machine), [count - 2, count - 1]);
}
