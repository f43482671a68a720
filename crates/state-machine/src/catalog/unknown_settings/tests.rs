use prost::Message as _;
use prost::encoding::{string, uint64};

use super::*;

fn nothing() -> QueueSettings {
    QueueSettings::default()
}

fn row(name: &str, settings: &QueueSettings) -> QueueEntry {
    QueueEntry { name: name.into(), version: 2, settings: settings.resolved(), ..QueueEntry::default() }
}

fn topic(name: &str, settings: &QueueSettings) -> QueueEntry {
    QueueEntry { kind: QueueKind::Topic.into(), ..row(name, settings) }
}

/// An update by a sender that does not say what it knows.
fn guess(row: &QueueEntry, settings: &QueueSettings) -> Completion {
    let update = UpdateQueue { settings: settings.clone(), ..UpdateQueue::default() };
    Catalog::new().complete_update(row, &update, None, 1..=9)
}

#[track_caller]
fn assert_rejected(completion: Completion, name: &str) {
    let why = completion.expect_err("its meaning is in doubt");
    assert!(why.contains(&format!("omits {name},")), "{why}");
}

#[test]
fn every_setting_stays_below_its_level_and_is_cleared_from_it_on() {
    for number in 42..512 {
        let mut forms = [Vec::new(), Vec::new()];
        uint64::encode(number, &1, &mut forms[0]);
        string::encode(number, &"x".to_owned(), &mut forms[1]);
        for stored in forms.iter().filter_map(|form| QueueSettings::decode(form.as_slice()).ok()) {
            let after = |level| reading(QueueKind::Queue, &nothing(), &stored, level);
            let level = level_of(QueueKind::Queue, &stored);
            assert_eq!(after(level - 1), without_derived(&stored), "field {number}");
            assert_eq!(after(level), nothing(), "field {number}");
        }
    }
}

#[test]
fn an_omitted_setting_that_discards_is_cleared_beside_any_other_change() {
    let sent = QueueSettings { compact: true, dedup_window_ms: 600_000, ..nothing() };
    let compact = QueueSettings { compact: true, ..nothing() };
    for (stored, cleared) in [
        (QueueSettings { key_ttl_ms: 3, ..compact.clone() }, vec!["key_ttl_ms"]),
        (QueueSettings { compacted_bytes: 3, ..compact.clone() }, vec!["compacted_bytes"]),
        (QueueSettings { message_ttl_ms: 3, ..compact.clone() }, vec!["message_ttl_ms"]),
        (
            QueueSettings { expires_ms: 60_000, expires_counts_sends: true, ..compact },
            vec!["expires_ms", "expires_counts_sends"],
        ),
    ] {
        assert_eq!(guess(&topic("t~1", &stored), &sent), Ok((sent.clone(), cleared)));
    }
    let sent = QueueSettings { lease_ms: 45, overflow: Overflow::DropOldest.into(), ..nothing() };
    let stored = QueueSettings { ready_max: 3, lease_ms: 0, ..sent.clone() };
    assert_eq!(guess(&row("q", &stored), &sent), Ok((sent, vec!["ready_max"])));
}

#[test]
fn no_guess_stops_the_forwarding_of_a_queue_that_would_then_discard() {
    let expiring = QueueSettings { ttl_ms: 60_000, ..nothing() };
    let evicting = QueueSettings { overflow: Overflow::DropOldest.into(), ..nothing() };
    for sent in [expiring, evicting] {
        let stored = QueueSettings { forward_to: "new".into(), ..sent.clone() };
        assert_rejected(guess(&row("old", &stored), &sent), "forward_to");
    }
}

#[test]
fn any_other_omitted_setting_is_cleared_only_if_the_update_can_mean_nothing_else() {
    let limited = QueueSettings { ready_max: 2, ..nothing() };
    for name in ["q", "q.fifo"] {
        let queue = row(name, &limited);
        assert_eq!(guess(&queue, &nothing()), Ok((nothing(), vec!["ready_max"])));
        assert_rejected(guess(&queue, &QueueSettings { lease_ms: 45, ..nothing() }), "ready_max");
        let newer = QueueSettings { priority_burst: 1, ..nothing() };
        assert_eq!(guess(&queue, &newer), Ok((newer, vec![])), "the sender knows level 9");
    }
    let counting = QueueSettings { count_all_deliveries: true, ..limited };
    assert_rejected(guess(&row("q", &counting), &nothing()), "ready_max");
}

#[test]
fn no_guess_clears_a_setting_that_keeps_messages() {
    let expiring = QueueSettings { expires_ms: 60_000, ..nothing() };
    let stored = QueueSettings { expires_counts_sends: true, ..expiring.clone() };
    assert_rejected(guess(&row("q", &stored), &expiring), "expires_counts_sends");
    let stored = QueueSettings { ttl_ms: 5, ttl_retroactive: true, ..nothing() };
    assert_rejected(guess(&row("q", &stored), &QueueSettings { ttl_ms: 9, ..nothing() }), "ttl_retroactive");
    let compact = QueueSettings { compact: true, ..nothing() };
    let stored = QueueSettings { tombstone_ms: 5, ..compact.clone() };
    assert_rejected(guess(&topic("t", &stored), &compact), "tombstone_ms");
}

#[test]
fn a_gateways_object_or_a_fixed_setting_keeps_the_later_settings_unless_they_delete() {
    let of_gateway = QueueSettings { count_all_deliveries: true, batch_by_group: true, ..nothing() };
    for (name, stored) in [("q.fifo", of_gateway), ("q", QueueSettings { parts: 2, ..nothing() })] {
        let stored = QueueSettings { ready_max: 2, ..stored };
        let sent = QueueSettings { lease_ms: 45, ..nothing() };
        let expected = QueueSettings { lease_ms: 45, ..stored.clone() };
        assert_eq!(guess(&row(name, &stored), &sent), Ok((expected, vec![])));
        let evicting = QueueSettings { overflow: Overflow::DropOldest.into(), ..sent };
        assert_rejected(guess(&row(name, &stored), &evicting), "ready_max");
    }
}

#[test]
fn a_retry_and_a_sender_of_a_known_level_are_never_rejected() {
    let limited = QueueSettings { ready_max: 2, lease_ms: 45, ..nothing() };
    let queue = row("q", &limited);
    let run = |lease_ms, if_version, levels| {
        let settings = QueueSettings { lease_ms, ..nothing() };
        let update = UpdateQueue { settings, if_version, ..UpdateQueue::default() };
        Catalog::new().complete_update(&queue, &update, None, levels).map(|(settings, _)| settings.ready_max)
    };
    assert_eq!([run(45, 1, 1..=9), run(9, 2, 8..=8), run(9, 2, 9..=9)], [Ok(2), Ok(2), Ok(0)]);
}
