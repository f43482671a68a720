//! Which pages a search names, and which of them are sparse.

use phalanx_state_machine::ids::{Sequence, Token};
use phalanx_state_machine::machine::{Machine, SparsePageSearch, StoredPage};

use super::scenario::Scenario;

/// Durable messages with bodies of these sizes, all leased. Returns their tokens.
fn leased(sizes: &[usize]) -> (Scenario, Vec<Token>) {
    let bodies: Vec<String> = sizes.iter().map(|size| "x".repeat(*size)).collect();
    let bodies: Vec<&str> = bodies.iter().map(String::as_str).collect();
    let mut queue = Scenario::new();
    queue.at(1).send(&bodies);
    queue.checkpoint();
    let tokens = queue.at(2).receive("ann", sizes.len() as u32).expect(&bodies);
    (queue, tokens)
}

/// A whole search, in the smallest steps.
fn search(queue: &mut Scenario) -> Vec<StoredPage> {
    let mut search = SparsePageSearch::default();
    std::iter::from_fn(|| search.step(&mut queue.machine, 1)).flatten().collect()
}

fn is_sparse(queue: &Scenario, page: &StoredPage) -> bool {
    queue.rows().iter().any(|(key, row)| *key == page.key && page.is_sparse(row))
}

#[test]
fn a_page_is_named_once_after_it_has_stopped_changing() {
    let (mut queue, tokens) = leased(&[10; 200]);
    let firsts =
        |queue: &mut Scenario| search(queue).iter().map(|page| page.first).collect::<Vec<Sequence>>();
    queue.at(3).ack("ann", &tokens[1..30]);
    queue.at(3).ack("ann", &tokens[130..160]);
    assert_eq!(firsts(&mut queue), [0; 0]);
    queue.at(3).ack("ann", &tokens[30..40]);
    assert_eq!([(); 3].map(|()| firsts(&mut queue)), [vec![128], vec![1], vec![]]);
    queue.restart();
    assert_eq!([(); 2].map(|()| firsts(&mut queue)), [vec![], vec![1, 128]]);
}

#[test]
fn no_page_of_a_queue_that_is_consumed_in_order_is_named() {
    let (mut queue, tokens) = leased(&[300; 150]);
    for token in tokens {
        queue.at(3).ack("ann", &[token]);
        assert_eq!([search(&mut queue), search(&mut queue)], [[], []]);
    }
}

#[test]
fn bytes_make_a_page_sparse_and_after_it_was_written_again_it_is_not() {
    for (settled_bytes, expected) in [(4_000, true), (100, false)] {
        let (mut queue, tokens) = leased(&[200, 200, settled_bytes, 200, 200, 200, 200]);
        queue.at(3).ack("ann", &tokens[2..3]);
        search(&mut queue);
        let page = search(&mut queue).pop().unwrap();
        assert_eq!(is_sparse(&queue, &page), expected);
        let (_, row) = queue.rows().into_iter().find(|(key, _)| *key == page.key).unwrap();
        assert!(queue.machine.rewrite_page(&page, Machine::payloads_in_page(&row).unwrap()));
        queue.checkpoint();
        assert!(!is_sparse(&queue, &page));
    }
}
