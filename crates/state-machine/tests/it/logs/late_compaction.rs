//! Topics whose compaction is turned on when they have messages.

use phalanx_state_machine::command::{Seek, TopicPosition, TopicPositionKind};

use super::key_retention::{offsets, send};
use super::*;

fn compacted() -> QueueSettings {
    QueueSettings { compact: true, tombstone_ms: 1, key_ttl_ms: u64::MAX, ..QueueSettings::default() }
}

/// The offset 0 is trimmed, and 1 to 3 are retained.
fn with_messages(seed: u64) -> History {
    let mut history = History { replicas: Replicas::new(KIND, START_MS), ..History::new(seed) };
    history.apply(put_topic(1, QueueSettings { retain_ms: 5_000, ..QueueSettings::default() }));
    history.apply(send(vec![message("a", 1), message("", 1), message("a", 1), message("a", 1)]));
    history.apply(CommandKind::TrimTopic(TrimTopic { uid: TOPIC, before: 1, ..TrimTopic::default() }));
    history
}

fn offsets_later(history: &mut History) -> Vec<u64> {
    for _ in 0..3 {
        history.replicas.steady.now_ms += 10_000;
        history.apply(CommandKind::Tick(Tick {}));
    }
    let readable = offsets(&history.replicas.steady.machine);
    assert_eq!(readable, offsets(&history.replicas.restarting));
    readable
}

#[test]
fn earlier_messages_stay_and_tombstones_stay_as_long_as_they_do() {
    for seed in 0..20 {
        let mut history = with_messages(seed);
        history.apply(put_topic(2, QueueSettings { length_max: 4, ..compacted() }));
        history.apply(send(vec![message("a", 0), message("b", 0), message("c", 1), message("c", 1)]));
        assert_eq!(offsets_later(&mut history), [1, 2, 3, 4, 5, 7]);
        history.migrate();
        history.apply(CommandKind::TrimTopic(TrimTopic { uid: TOPIC, before: 3, ..TrimTopic::default() }));
        assert_eq!(offsets_later(&mut history), [3, 4, 5, 7]);
        history.apply(CommandKind::TrimTopic(TrimTopic { uid: TOPIC, before: 4, ..TrimTopic::default() }));
        assert_eq!(offsets_later(&mut history), [7]);
    }
}

#[test]
fn earlier_messages_expire_like_keys() {
    let compacted_bytes = message("a", 1).payload.len() as u64;
    let mut history = with_messages(0);
    history.apply(put_topic(2, QueueSettings { compacted_bytes, ..compacted() }));
    assert_eq!(offsets_later(&mut history), [3]);
    history.apply(put_topic(3, QueueSettings { key_ttl_ms: 1_000, ..compacted() }));
    assert!(offsets_later(&mut history).is_empty());
}

#[test]
fn an_earlier_subscription_misses_nothing_and_can_go_back_over_gaps() {
    for seed in 0..20 {
        let mut history = with_messages(seed);
        history.toggle_subscription();
        history.apply(put_topic(2, compacted()));
        history.apply(send(vec![message("c", 1), message("c", 1)]));
        assert_eq!(offsets_later(&mut history), [1, 2, 3, 4, 5]);
        for sequence in [7, 2] {
            let position = TopicPosition { kind: Some(TopicPositionKind::Sequence(sequence)) };
            let seek = Seek { uid: history.subscription.unwrap(), position };
            assert_eq!(history.apply(CommandKind::Seek(seek)), Reply::Position { sequence });
            assert_eq!(offsets_later(&mut history), [1, 2, 3, 5]);
        }
    }
}

#[test]
fn a_body_that_hides_its_keys_is_refused_once_compaction_has_begun() {
    let mut history = with_messages(0);
    history.apply(put_topic(2, compacted()));
    let batches = vec![AppendBatch { if_no_subscriptions: true, ..batch(&[2]) }];
    let reply = history.apply(CommandKind::Append(Append { uid: TOPIC, batches }));
    assert_eq!(reply, Reply::Appended(vec![Err(Rejection::HasSubscriptions)]));
}

#[test]
fn a_key_is_not_taken_for_absent_while_earlier_messages_may_have_it() {
    let mut history = with_messages(0);
    // The shard has missed the version that had `tombstone_ms`.
    history.apply(put_topic(3, QueueSettings { tombstone_ms: 0, ..compacted() }));
    history.apply(send(vec![message("b", 0)]));
    for (key, is_known) in [("a", false), ("b", true)] {
        let if_latest = vec![IfLatest { key: key.into(), offset: None }];
        let batches = vec![AppendBatch { if_latest, ..batch(&[1]) }];
        let reply = history.apply(CommandKind::Append(Append { uid: TOPIC, batches }));
        assert!(matches!(&reply, Reply::Appended(results) if results[0].is_ok() == is_known), "{reply:?}");
        let log = history.replicas.steady.machine.log_view(TOPIC).unwrap();
        assert_eq!(log.knows_latest(key.as_bytes()), is_known);
    }
}

#[test]
fn an_empty_body_that_keeps_its_key_outlasts_the_tombstones_of_its_batch() {
    let mut history = with_messages(0);
    history.apply(put_topic(2, compacted()));
    let mut mixed = batch(&[1, 1, 1]);
    mixed.send.messages = vec![message("a", 0), message("b", 0), message("c", 1)];
    mixed.contents[1].keeps_key = true;
    history.apply(CommandKind::Append(Append { uid: TOPIC, batches: vec![mixed] }));
    history.apply(CommandKind::TrimTopic(TrimTopic { uid: TOPIC, before: 4, ..TrimTopic::default() }));
    assert_eq!(offsets_later(&mut history), [5, 6]);
}
