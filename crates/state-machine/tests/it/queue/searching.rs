//! Peeks by state and in both directions, and the search for the oldest groups: complete, in bounded steps.

use phalanx_state_machine::command::{
    CommandKind, DeleteMessages, DeliveryOptions, NewMessage, QueueSettings, Send, SettleAction,
};
use phalanx_state_machine::ids::Sequence;
use phalanx_state_machine::limits::{GROUP_STEPS_MAX, PEEK_STEPS_MAX};
use phalanx_state_machine::machine::{Machine, MessageState, PeekQuery, PeekScope, StateFilter};

use super::scenario::{Scenario, UID, grouped};

const ALL: PeekQuery<'static> =
    PeekQuery { from: 0, group: None, count_max: usize::MAX, bytes_max: u64::MAX };

/// What all pages show, and how many there were.
fn all_pages(queue: &Scenario, mut query: PeekQuery<'_>, scope: PeekScope<'_>) -> (Vec<Sequence>, usize) {
    let mut found = Vec::new();
    for pages in 1..1_000 {
        let page = queue.machine.peek_in(UID, &query, &scope).unwrap();
        assert!(page.messages.len() <= query.count_max);
        found.extend(page.messages.iter().map(|seen| seen.sequence));
        let Some(next) = page.next else { return (found, pages) };
        query.from = next;
    }
    panic!("the pages do not end");
}

fn delayed(message: NewMessage, delay_ms: u64) -> NewMessage {
    let options = DeliveryOptions { delay_ms: Some(delay_ms), ..DeliveryOptions::default() };
    NewMessage { options: Some(Box::new(options)), ..message }
}

/// Sends without the check of all invariants after each entry, which would take most of the time.
fn send_many(queue: &mut Scenario, messages: impl Iterator<Item = NewMessage>) {
    let messages: Vec<NewMessage> = messages.collect();
    let send = |some: &[NewMessage]| {
        CommandKind::Send(Send { uid: UID, messages: some.to_vec(), ..Send::default() })
    };
    queue.at(0).apply_all(messages.chunks(1_000).map(send).collect());
}

fn key_of(sequence: Sequence) -> &'static str {
    ["a", "b", ""][sequence as usize % 3]
}

/// Messages in all states, in groups and without, with gaps. Later ones are due earlier.
fn in_all_states(strict: bool) -> Scenario {
    let mut queue =
        Scenario::with(QueueSettings { strict, group_delay_skip: true, ..QueueSettings::default() });
    let message = |sequence| {
        let message = grouped(&format!("{}:m", key_of(sequence)));
        if sequence % 7 == 0 { delayed(message, 9_000 - sequence) } else { message }
    };
    send_many(&mut queue, (1..=200).map(message));
    let deliveries = queue.at(0).receive("ann", 70).0;
    let tokens: Vec<u64> = deliveries.iter().map(|delivery| delivery.token).collect();
    queue.at(0).settle("ann", SettleAction::Defer, &tokens[..20]);
    queue.at(0).ack("ann", &tokens[20..40]);
    queue
}

#[test]
fn pages_find_each_message_of_a_state_and_group_once_in_both_directions() {
    use StateFilter::{Delayed, Leased, Parked, Ready};
    for queue in [in_all_states(false), in_all_states(true)] {
        let state_of = |state: &MessageState| match state {
            MessageState::Ready => Ready,
            MessageState::Leased { .. } => Leased,
            MessageState::Parked => Parked,
            _ => Delayed,
        };
        let all = queue.machine.peek(UID, &ALL).unwrap().messages;
        let named: Vec<Sequence> = (0..220).step_by(2).collect();
        for state in [None, Some(Ready), Some(Delayed), Some(Leased), Some(Parked)] {
            for (group, sequences) in [(None, &[][..]), (Some("a"), &[]), (None, &named), (Some("b"), &named)]
            {
                let wanted = all.iter().filter(|seen| {
                    state.is_none_or(|state| state == state_of(&seen.state))
                        && group.is_none_or(|key| key == key_of(seen.sequence))
                        && (sequences.is_empty() || sequences.contains(&seen.sequence))
                });
                let mut expected: Vec<Sequence> = wanted.map(|seen| seen.sequence).collect();
                assert!(!expected.is_empty(), "{state:?}, {group:?}");
                for newest_first in [false, true] {
                    let scope = PeekScope { newest_first, state, sequences };
                    for count_max in [1, 7, 64] {
                        let query = PeekQuery { group: group.map(str::as_bytes), count_max, ..ALL };
                        assert_eq!(all_pages(&queue, query, scope).0, expected, "{query:?}, {scope:?}");
                    }
                    expected.reverse();
                }
            }
        }
    }
}

#[test]
fn a_few_leased_or_delayed_messages_among_many_are_on_the_first_page() {
    let mut queue = Scenario::new();
    let count = 3 * PEEK_STEPS_MAX as u64;
    queue.at(0).send(&["first", "second"]);
    send_many(&mut queue, (0..count).map(|_| grouped("crowd")).chain([delayed(grouped("late"), 9_000)]));
    queue.at(0).receive("ann", 2).expect(&["first", "second"]);
    let of = |state, newest_first| {
        all_pages(&queue, ALL, PeekScope { newest_first, state: Some(state), sequences: &[] })
    };
    assert_eq!(of(StateFilter::Leased, true), (vec![2, 1], 1));
    assert_eq!(of(StateFilter::Delayed, false), (vec![count + 3], 1));
}

#[test]
fn pages_of_a_long_group_go_on_when_the_message_between_them_is_gone() {
    let mut queue = Scenario::new();
    let middle = PEEK_STEPS_MAX as u64 + 100;
    send_many(&mut queue, (0..2 * middle).map(|_| grouped("a:m")));
    queue.at(0).apply(CommandKind::DeleteMessages(DeleteMessages {
        uid: UID,
        sequences: vec![middle],
        end_reason: 0,
    }));
    let query = PeekQuery { from: middle, group: Some(b"a"), ..ALL };
    let (later, _) = all_pages(&queue, query, PeekScope::default());
    assert!(later.into_iter().eq(middle + 1..=2 * middle));
    let (earlier, _) = all_pages(&queue, query, PeekScope { newest_first: true, ..PeekScope::default() });
    assert!(earlier.into_iter().eq((1..middle).rev()));
}

/// The first sequences of the oldest groups by a search through all of them, and the number of its reads.
fn search_all_groups(machine: &Machine, count_max: usize) -> (Vec<Sequence>, usize) {
    let (mut found, mut after, mut reads) = (Vec::new(), None, 0);
    while reads == 0 || after.is_some() {
        let page = machine.oldest_groups_after(UID, after, count_max).unwrap();
        found.extend(page.groups.iter().map(|group| group.first_sequence));
        (after, reads) = (page.next, reads + 1);
    }
    found.sort_unstable();
    found.truncate(count_max);
    (found, reads)
}

#[test]
fn the_oldest_of_100_000_groups_are_found_in_short_reads() {
    const GROUPS: usize = 100_000;
    let mut queue = Scenario::new();
    let crowd = PEEK_STEPS_MAX as u64;
    queue.at(0).send(&["loose", "first:m"]);
    let others = (2..GROUPS).map(|number| grouped(&format!("{number}:m")));
    send_many(&mut queue, (0..crowd).map(|_| grouped("crowd:m")).chain(others));
    let front = queue.machine.oldest_groups_at_front(UID, 2).unwrap();
    assert_eq!(front.iter().map(|group| &group.key[..]).collect::<Vec<_>>(), [b"first", b"crowd"]);
    assert_eq!(queue.machine.oldest_groups_at_front(UID, 3), None, "the crowd hides the third");
    let expected = (vec![2, 3, crowd + 3], GROUPS.div_ceil(GROUP_STEPS_MAX));
    assert_eq!(search_all_groups(&queue.machine, 3), expected);
}
