//! Candidates on one node in memory. Time is simulated.

use phalanx_memory::MemoryBroker;
use tokio::sync::watch;

use super::*;

const QUEUE: &str = "job";
const PATIENCE: Duration = Duration::from_secs(30);

struct Candidate {
    state: watch::Receiver<ElectionState>,
    shutdown: CancellationToken,
}

impl Candidate {
    fn start(client: &Client, name: &'static str) -> Self {
        let election = Election::new(client.clone(), QUEUE);
        let (reports, state) = watch::channel(ElectionState::alone(name));
        let shutdown = CancellationToken::new();
        let stop = shutdown.clone();
        tokio::spawn(async move {
            election.campaign(name, &stop, |seen| drop(reports.send_replace(seen.clone()))).await;
        });
        Self { state, shutdown }
    }

    async fn sees(&mut self, candidates: &[&str], winner: Option<&str>) {
        let expected = election_state(candidates, winner);
        let fits = |seen: &ElectionState| seen.candidates == candidates && seen.winner == expected.winner;
        let is_seen = timeout(PATIENCE, self.state.wait_for(fits)).await.is_ok();
        assert!(is_seen, "{:?} instead of {expected:?}", *self.state.borrow());
    }
}

fn election_state(candidates: &[&str], winner: Option<&str>) -> ElectionState {
    let candidates = candidates.iter().map(|name| (*name).to_owned()).collect();
    ElectionState { candidates, absent: Vec::new(), winner: winner.map(str::to_owned) }
}

#[tokio::test(start_paused = true)]
async fn the_first_candidate_wins_and_the_next_takes_over_when_it_resigns() {
    let broker = MemoryBroker::start().await.unwrap();
    let client = broker.client().await.unwrap();
    let mut ann = Candidate::start(&client, "ann");
    ann.sees(&["ann"], Some("ann")).await;
    let mut bob = Candidate::start(&client, "bob");
    bob.sees(&["bob", "ann"], Some("ann")).await;
    ann.sees(&["ann", "bob"], Some("ann")).await;
    let resigned_at = tokio::time::Instant::now();
    ann.shutdown.cancel();
    bob.sees(&["bob"], Some("bob")).await;
    assert!(resigned_at.elapsed() < RESUME);
}

#[tokio::test(start_paused = true)]
async fn a_preferred_candidate_takes_the_job() {
    let broker = MemoryBroker::start().await.unwrap();
    let client = broker.client().await.unwrap();
    let mut ann = Candidate::start(&client, "ann");
    ann.sees(&["ann"], Some("ann")).await;
    let election = Election::new(client, QUEUE).preferred(true);
    assert!(election.is_winner("ann").await.unwrap());
    let shutdown = CancellationToken::new();
    let check = async {
        ann.sees(&["ann", "bob"], Some("bob")).await;
        assert!(!election.is_winner("ann").await.unwrap());
        shutdown.cancel();
    };
    tokio::join!(election.campaign("bob", &shutdown, |_| ()), check);
}

/// Gateways of version 0.1 make these calls themselves.
#[tokio::test(start_paused = true)]
async fn a_plain_consumer_of_the_queue_and_a_candidate_exclude_each_other() {
    let broker = MemoryBroker::start().await.unwrap();
    let client = broker.client().await.unwrap();
    let resume = Some(Duration::from_secs(10));
    let settings = QueueSettings { single_active: true, resume, ..QueueSettings::default() };
    client.admin().create_queue(QUEUE, settings).await.unwrap();
    let register = || client.consumer(QUEUE).name("old").window(1).open();
    let old = register().await.unwrap();
    let mut new = Candidate::start(&client, "new");
    new.sees(&["new", "old"], Some("old")).await;
    old.close().await.unwrap();
    new.sees(&["new"], Some("new")).await;
    let _old = register().await.unwrap();
    let consumers = client.admin().queue_info(QUEUE).await.unwrap().consumers;
    let active = consumers.iter().filter(|consumer| !consumer.stands_by).map(|consumer| &consumer.name);
    assert!(active.eq(["new"]));
}

#[tokio::test(start_paused = true)]
async fn a_winner_that_is_cut_off_steps_down_until_the_cluster_is_back() {
    let mut broker = MemoryBroker::start().await.unwrap();
    let mut ann = Candidate::start(&broker.client().await.unwrap(), "ann");
    ann.sees(&["ann"], Some("ann")).await;
    broker.crash().await;
    ann.sees(&["ann"], None).await;
    broker.restart().await.unwrap();
    ann.sees(&["ann"], Some("ann")).await;
}

#[test]
fn a_newcomer_counts_at_once_and_an_absence_only_if_it_lasts() {
    let both = election_state(&["ann", "bob"], Some("bob"));
    let alone = election_state(&["ann"], Some("ann"));
    let mut steady = SteadyElectionState { known: ElectionState::alone("ann"), miss_count: 0 };
    let polls = [&both, &alone, &alone, &both, &alone, &alone, &alone];
    let changes = polls.map(|seen| steady.observe(seen.clone()));
    assert_eq!(changes, [true, false, false, false, false, false, true]);
    assert_eq!(steady.known, alone);
}
