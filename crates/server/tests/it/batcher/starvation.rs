//! Producers with large windows beside one consumer, on a modelled log in paused time.

use phalanx_state_machine::reply::{SettleOutcome, SettleResult};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::*;

const MS: Duration = Duration::from_millis(1);
const BATCH: u64 = 64;
const MESSAGE_BYTES: usize = 1024;

#[derive(Clone, Copy)]
struct Load {
    window: u64,
    /// The time that the consumer takes for a window.
    work: Duration,
    /// It stops after so many windows.
    windows: usize,
    /// What each entry takes beside its turn at the disk.
    distance: Duration,
    /// The queue of the producers. The consumer has queue 1.
    target: u64,
}

const PROMPT: Load = Load { window: 256, work: MS, windows: usize::MAX, distance: Duration::ZERO, target: 1 };

#[derive(Clone, Copy, Debug, Default)]
struct Totals {
    submitted: u64,
    sent: u64,
    acked: u64,
}

/// Each command takes the disk for a millisecond.
async fn serve_log(test: Arc<TestBatcher>, load: Load, totals: Arc<Mutex<Totals>>) {
    loop {
        let entry = test.entry().await;
        sleep(MS * entry.batch.commands.len() as u32).await;
        let reply = |command: &Command| {
            let mut totals = totals.lock();
            if let Some(CommandKind::Send(send)) = &command.kind {
                totals.sent += BATCH;
                assert_eq!(send.producer_sequence, totals.sent, "sends keep their order");
                return Reply::Done;
            }
            totals.acked += load.window;
            let acked = |token| SettleOutcome { token, result: SettleResult::Acked };
            Reply::Settled { outcomes: (0..load.window).map(acked).collect() }
        };
        let replies = entry.batch.commands.iter().map(reply).collect();
        tokio::spawn(sleep(load.distance).map(|()| entry.answer.send(Ok(replies))));
    }
}

/// The messages that were sent and acknowledged in the second half of a run.
async fn run(load: Load) -> (u64, u64) {
    let test = Arc::new(TestBatcher::leading());
    let ready = 100_000;
    *test.log.backlog.lock() = Backlog { ready, leased: load.window, bytes: ready * MESSAGE_BYTES as u64 };
    let totals = Arc::<Mutex<Totals>>::default();
    let mut tasks = JoinSet::new();
    tasks.spawn(serve_log(Arc::clone(&test), load, Arc::clone(&totals)));
    test.put(settle(1)).await.unwrap();
    for _ in 0..32 {
        let test = Arc::clone(&test);
        let totals = Arc::clone(&totals);
        let message = NewMessage { payload: vec![0; MESSAGE_BYTES].into(), ..NewMessage::default() };
        let send = Send { uid: load.target, messages: vec![message; BATCH as usize], ..Send::default() };
        tasks.spawn(async move {
            loop {
                totals.lock().submitted += BATCH;
                let producer_sequence = totals.lock().submitted;
                test.put(CommandKind::Send(Send { producer_sequence, ..send.clone() }).into()).await.unwrap();
            }
        });
    }
    tasks.spawn(async move {
        for _ in 0..load.windows {
            sleep(load.work).await;
            test.put(settle(1)).await.unwrap();
        }
    });
    sleep(1_000 * MS).await;
    let before = *totals.lock();
    sleep(1_000 * MS).await;
    std::iter::from_fn(|| tasks.try_join_next()).for_each(Result::unwrap);
    let after = *totals.lock();
    (after.sent - before.sent, after.acked - before.acked)
}

#[tokio::test(start_paused = true)]
async fn sends_yield_until_a_prompt_consumer_keeps_up() {
    let (flood, starved) = run(Load { target: 2, ..PROMPT }).await;
    assert!(starved * 2 < flood, "sends to another queue do not yield: {starved} of {flood}");
    let (sent, acked) = run(PROMPT).await;
    assert!(acked * 10 > sent * 9 && sent * 2 > flood, "{acked} of {sent}, and {flood} without yielding");
}

#[tokio::test(start_paused = true)]
async fn a_consumer_that_would_not_keep_up_slows_no_producer() {
    for (why, load) in [
        ("absent", Load { windows: 0, ..PROMPT }),
        ("stops while sends yield", Load { windows: 50, ..PROMPT }),
        ("slow", Load { work: 40 * MS, ..PROMPT }),
        ("small window", Load { window: 10, ..PROMPT }),
        ("distant replicas", Load { distance: 30 * MS, ..PROMPT }),
    ] {
        let (elsewhere, _) = run(Load { target: 2, ..load }).await;
        let (sent, _) = run(load).await;
        assert!(sent * 100 > elsewhere * 99, "{why}: {sent} of {elsewhere}");
    }
}
