//! What an operator does with a client, between the steps of a world.

use std::cell::RefCell;
use std::error::Error;
use std::rc::Rc;
use std::time::Duration;

use futures::TryStreamExt as _;
use phalanx_client::{Client, Connector, FirstRegion, PromoteMode, Promotion};

use crate::trace;
use crate::world::World;

/// No script takes longer.
const SCRIPT_MAX: Duration = Duration::from_secs(60);
const POLL_PAUSE: Duration = Duration::from_millis(200);

pub type Outcome<T = ()> = Result<T, Box<dyn Error>>;
/// Gets the outcome of a script.
type Slot<T> = Rc<RefCell<Option<Outcome<T>>>>;

impl World {
    /// Starts a script on a host of its own, with a client of these nodes.
    pub fn spawn<T: 'static>(
        &mut self,
        nodes: &[u64],
        script: impl AsyncFnOnce(Client) -> Outcome<T> + 'static,
    ) -> Slot<T> {
        let seed = self.client_count() as u64;
        let name = format!("operator-{seed}");
        let network = self.host_network(&name);
        let addresses: Vec<String> = nodes.iter().map(|node| self.address_of(*node)).collect();
        let slot = Slot::default();
        let filled = Rc::clone(&slot);
        self.client(&name, async move {
            let connector = move |endpoint| Connector::channel(network.as_ref(), endpoint);
            let client = Client::builder().addresses(addresses).connector(connector).seed(seed).build();
            filled.replace(Some(script(client.expect("the addresses are well-formed")).await));
        });
        slot
    }

    /// Runs a script to its end. `what` says what it waits for.
    pub fn call<T: 'static>(
        &mut self,
        what: &str,
        nodes: &[u64],
        script: impl AsyncFnOnce(Client) -> Outcome<T> + 'static,
    ) -> Outcome<T> {
        let slot = self.spawn(nodes, script);
        self.run_until(what, |_| slot.borrow().is_some())?;
        slot.take().expect("it was waited for").map_err(|error| format!("{what}: {error}").into())
    }

    pub fn run_until(&mut self, what: &str, holds: impl Fn(&World) -> bool) -> Outcome {
        self.run_within(what, SCRIPT_MAX, holds)
    }

    /// Like [`Self::run_until`], with a limit of its own.
    pub fn run_within(&mut self, what: &str, within: Duration, holds: impl Fn(&World) -> bool) -> Outcome {
        let until = self.now().saturating_add(within);
        while !holds(self) {
            if self.now() > until {
                return Err(format!("never happened: {what}\n  {}", self.describe()).into());
            }
            self.step()?;
        }
        Ok(())
    }
}

/// Waits until so many standbys say that they have all that is confirmed by now.
pub async fn wait_for_standbys(client: Client, count: usize) -> Outcome {
    let began = tokio::time::Instant::now();
    loop {
        let waited = began.elapsed();
        let nodes = client.admin().standbys().await?.nodes;
        if nodes.iter().filter(|node| node.lag.is_some_and(|lag| lag < waited)).count() == count {
            return Ok(());
        }
        tokio::time::sleep(POLL_PAUSE).await;
    }
}

/// Promotes a standby region by force, and waits until it serves.
pub async fn promote(client: Client) -> Outcome<Promotion> {
    loop {
        match client.admin().promote_with(PromoteMode::Forced, FirstRegion::Stop).await {
            Ok(report) if report.waits_for.is_none() => return Ok(report),
            other => trace::record(&format!("promote: {:?}", other.map(|report| report.waits_for))),
        }
        tokio::time::sleep(POLL_PAUSE).await;
    }
}

/// Makes a backup. Tries until it succeeds.
pub async fn back_up(client: Client) -> Outcome<Vec<u8>> {
    loop {
        let attempt = async { client.admin().create_backup().await?.try_collect::<Vec<_>>().await };
        match attempt.await {
            Ok(chunks) => return Ok(chunks.concat()),
            Err(error) => trace::record(&format!("a backup: {error}")),
        }
        tokio::time::sleep(POLL_PAUSE).await;
    }
}
