use super::*;

fn is_idle<K, T>(batcher: &KeyedBatcher<K, T>) -> bool {
    batcher.stripes.iter().all(|stripe| stripe.lock().is_empty())
}

#[test]
fn what_arrives_during_a_call_goes_with_the_next_and_other_keys_do_not_wait() {
    let batcher = KeyedBatcher::default();
    let mut lane = batcher.push("a", 1).unwrap();
    assert_eq!(lane.next_batch(VecDeque::len).unwrap(), [1]);
    assert!((2..=5).all(|item| batcher.push("a", item).is_none()), "the first call is still in flight");
    assert_eq!(batcher.push("b", 9).unwrap().next_batch(VecDeque::len).unwrap(), [9]);
    assert_eq!(lane.next_batch(|_| 0).unwrap(), [2], "an item that is too large for a batch goes alone");
    assert_eq!(lane.next_batch(|_| 2).unwrap(), [3, 4]);
    assert_eq!(lane.next_batch(|_| 2).unwrap(), [5]);
    assert_eq!(lane.next_batch(VecDeque::len), None);
    assert!(is_idle(&batcher));
}

#[test]
fn a_lane_that_has_ended_leaves_its_successor_alone() {
    let batcher = KeyedBatcher::default();
    let mut ended = batcher.push("a", 1).unwrap();
    while ended.next_batch(VecDeque::len).is_some() {}
    let mut successor = batcher.push("a", 2).unwrap();
    assert_eq!(ended.next_batch(VecDeque::len), None);
    drop(ended);
    assert_eq!(successor.next_batch(VecDeque::len).unwrap(), [2]);
}

#[test]
fn a_dropped_lane_frees_its_items_and_its_key() {
    let batcher = KeyedBatcher::default();
    let item = Arc::new(());
    drop(batcher.push("a", Arc::clone(&item)));
    assert_eq!(Arc::strong_count(&item), 1);
    assert!(batcher.push("a", item).is_some());
}

#[test]
fn the_items_of_each_thread_and_key_stay_in_order() {
    const THREADS: usize = 4;
    const KEYS: usize = 3;
    const ITEMS: usize = 3_000;
    let batcher = KeyedBatcher::with_stripes(2);
    let stored: [Mutex<Vec<(usize, usize)>>; KEYS] = Default::default();
    let push_all = |thread| {
        for number in 0..ITEMS {
            let Some(mut lane) = batcher.push(number % KEYS, (thread, number)) else { continue };
            while let Some(batch) = lane.next_batch(|_| 7) {
                stored[*lane.key()].try_lock().expect("one call at a time for a key").extend(batch);
            }
        }
    };
    std::thread::scope(|scope| {
        for thread in 0..THREADS {
            scope.spawn(move || push_all(thread));
        }
    });
    for (key, stored) in stored.into_iter().map(Mutex::into_inner).enumerate() {
        for thread in 0..THREADS {
            let numbers = stored.iter().filter(|item| item.0 == thread).map(|item| item.1);
            assert!(numbers.eq((key..ITEMS).step_by(KEYS)));
        }
    }
    assert!(is_idle(&batcher));
}

#[tokio::test(start_paused = true)]
async fn a_lane_that_gathers_is_woken_by_the_last_item_that_it_waits_for() {
    let batcher = KeyedBatcher::default();
    let mut lane = batcher.push("a", 1).unwrap();
    let gathered = tokio::spawn(async move {
        lane.gather(2, |_| 1).await;
        lane.next_batch(VecDeque::len)
    });
    for item in [2, 3] {
        tokio::task::yield_now().await;
        assert!(batcher.push("a", item).is_none());
    }
    let batch = tokio::time::timeout(std::time::Duration::from_secs(1), gathered).await;
    assert_eq!(batch.unwrap().unwrap().unwrap(), [1, 2, 3]);
}
