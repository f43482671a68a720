use std::pin::pin;
use std::time::Duration;

use futures::{FutureExt as _, poll};

use super::*;
use crate::metrics::Metrics;

const MIB: usize = 1 << 20;

#[tokio::test]
async fn the_gauge_shows_what_is_reserved_and_only_grow_exceeds_the_pool() {
    let gauge = Metrics::default().gauge("used", "Used.");
    let pool = MemoryPool::new(10, Some(gauge.clone()));
    let mut reservation = pool.reserve(99).await;
    assert_eq!(gauge.get(), 10);
    reservation.shrink_to(4);
    assert!(!reservation.try_grow(7));
    assert!(reservation.try_grow(6));
    reservation.resize(15);
    assert_eq!(gauge.get(), 15);
    drop(reservation);
    assert_eq!(gauge.get(), 0);
    assert_eq!(pool.used_bytes(), 0);
}

#[tokio::test]
async fn a_small_reservation_does_not_overtake_a_large_one() {
    let pool = MemoryPool::new(10, None);
    let held = pool.reserve(5).await;
    let mut large = pin!(pool.reserve(9));
    let mut small = pin!(pool.reserve(1));
    assert!(poll!(&mut large).is_pending());
    assert!(poll!(&mut small).is_pending());
    drop(held);
    let reserved = [large.await, small.await];
    assert_eq!(reserved.map(|reservation| reservation.bytes()), [9, 1]);
}

#[tokio::test(start_paused = true)]
async fn all_whose_level_is_reached_go_on_even_if_the_first_gives_up() {
    let pool = MemoryPool::new(10, None);
    let mut held = pool.reserve(10).await;
    let mut first = Box::pin(pool.wait_below(10));
    assert!(poll!(&mut first).is_pending());
    let waiters = [3, 8, 10, 8].map(|level| {
        let pool = pool.clone();
        tokio::spawn(async move { pool.wait_below(level).await })
    });
    tokio::time::sleep(Duration::from_secs(1)).await;
    held.shrink_to(7);
    drop(first);
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(waiters.map(|waiter| waiter.is_finished()), [false, true, true, true]);
}

fn fill(pool: &MemoryPool, bytes: usize) -> Vec<Reservation> {
    std::iter::from_fn(|| pool.try_reserve(bytes)).collect()
}

#[tokio::test]
async fn greedy_pools_stay_within_the_budget_and_any_message_of_another_passes() {
    let budget = MemoryBudget::new(300 * MIB);
    let greedy = budget.share("greedy");
    let pools = [(); 30].map(|()| greedy.pool("sends", None));
    let other = budget.share("other").pool("sends", None);
    let _held = pools.each_ref().map(|pool| fill(pool, 50_000));
    assert!(pools[0].used_bytes() > 100 * MIB, "the first has borrowed");
    assert!(pools.iter().map(MemoryPool::used_bytes).sum::<usize>() + other.bytes_max() <= 300 * MIB);
    let largest = other.reserve(32 * MIB).now_or_never().unwrap();
    assert_eq!(largest.bytes(), 32 * MIB);
    let mut next = pin!(other.reserve(32 * MIB));
    assert!(poll!(&mut next).is_pending(), "one at a time");
    let _smaller = [100, MIB].map(|bytes| other.reserve(bytes).now_or_never().unwrap());
    drop(largest);
    assert!(poll!(&mut next).is_ready());
}

#[tokio::test(start_paused = true)]
async fn what_one_pool_returns_wakes_the_waiters_of_another() {
    let share = MemoryBudget::new(100 * MIB).share("gateway");
    let [sends, deliveries] = ["sends", "deliveries"].map(|name| share.pool(name, None));
    let [sent, _delivered] = [&sends, &deliveries].map(|pool| fill(pool, MIB));
    let pool = deliveries.clone();
    let waiters = [
        tokio::spawn(async move { drop(pool.reserve(MIB).await) }),
        tokio::spawn(async move { deliveries.wait_below(deliveries.bytes_max() / 4 * 3).await }),
    ];
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(waiters.iter().all(|waiter| !waiter.is_finished()));
    drop(sent);
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(waiters.iter().all(|waiter| waiter.is_finished()));
}

#[test]
fn connections_displace_buffers_but_not_the_connections_of_another_gateway() {
    let budget = MemoryBudget::new(100 * MIB);
    let metrics = Metrics::default();
    budget.show_in(&metrics);
    let [one, other] = ["one", "other"].map(|name| budget.share(name));
    let sends = one.pool("sends", None);
    let _sent = fill(&sends, MIB);
    let streams: Vec<_> = std::iter::from_fn(|| one.admit_stream()).collect();
    let bytes: usize = streams.iter().map(Reservation::bytes).sum();
    assert!((70 * MIB..100 * MIB).contains(&bytes));
    assert!(sends.bytes_max() < 15 * MIB);
    assert!(other.admit_stream().is_some());
    let sample = format!(r#"phalanx_gateway_memory_bytes{{gateway="one",pool="connections"}} {bytes}"#);
    assert!(metrics.text().contains(&sample));
}

#[tokio::test(start_paused = true)]
async fn a_trickle_is_overdue_only_while_others_need_the_memory() {
    for (bytes_per_second, used_bytes, is_overdue) in [(100, 9, false), (100, 10, true), (100_000, 10, false)]
    {
        let memory = MemoryPool::new(10, None).reserve(used_bytes).await;
        let mut pace = Pace::new(memory.pool());
        let transfer = async {
            for second in 0..20 {
                pace.wait(tokio::time::sleep(Duration::from_secs(1))).await?;
                // A fast start earns no time for later.
                pace.advance(if second == 0 { 16 * MIB } else { bytes_per_second });
            }
            Some(())
        };
        assert_eq!(transfer.await.is_none(), is_overdue);
    }
}
