//! An in-memory Phalanx broker for testing programs that use Phalanx.
//!
//! A [`MemoryBroker`] runs the real node inside your process, with the same API, log, state machine and
//! timing rules as a cluster. Leases, ordering groups, deduplication and limits therefore behave as they do
//! in production.
//!
//! It differs only where that helps tests: its disk and network are in memory, it is a single node, and
//! requests are limited to 1.5 MiB. It opens no port, writes no file and starts no thread. Dropping the
//! broker discards all its data.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use phalanx_client::QueueSettings;
//! use phalanx_memory::MemoryBroker;
//!
//! let broker = MemoryBroker::start().await?;
//! let client = broker.client().await?;
//! client.admin().create_queue("orders", QueueSettings::default()).await?;
//! client.send("orders", ["three anvils"]).await?;
//!
//! let mut consumer = client.consumer("orders").open().await?;
//! let delivery = consumer.next().await.expect("it was sent")?;
//! assert_eq!(&delivery.body()[..], b"three anvils");
//! delivery.ack().await?;
//! # Ok(())
//! # }
//! ```
//!
//! The broker uses tokio's clock. Under `#[tokio::test(start_paused = true)]`, a 30-second lease expires as
//! soon as all tasks are idle. The node's own timers still fire, so advancing paused time by an hour takes a
//! while.
//!
//! ```
//! # use std::time::Duration;
//! # use phalanx_client::QueueSettings;
//! # use phalanx_memory::MemoryBroker;
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! tokio::time::pause(); // what start_paused does
//! let broker = MemoryBroker::start().await?;
//! let client = broker.client().await?;
//! client.admin().create_queue("orders", QueueSettings::default()).await?;
//! client.send("orders", ["three anvils"]).await?;
//!
//! let receiver = client.receiver("orders").lease(Duration::from_secs(30));
//! let first = receiver.receive(1, Duration::ZERO).await?;
//! drop(first); // never settled
//! tokio::time::sleep(Duration::from_secs(30)).await;
//! let again = receiver.receive(1, Duration::from_secs(5)).await?;
//! assert_eq!(again[0].attempt(), 2);
//! # Ok(())
//! # }
//! ```
//!
//! Use [`MemoryBroker::crash`] and [`MemoryBroker::restart`] to test how a program behaves during an outage.
//!
//! This crate plugs into the node's platform traits and the client's connector. It contains no queue logic.
#![deny(missing_docs)]

mod broker;
mod cluster;
mod network;

pub use broker::{MemoryBroker, StartError};
#[doc(hidden)]
pub use cluster::MemoryCluster;

/// Runs a documentation example against a broker that has a queue `orders` with one message.
///
/// # Panics
/// Panics if the example fails.
#[doc(hidden)]
pub fn example(example: impl AsyncFnOnce(phalanx_client::Client) -> Result<(), phalanx_client::Error>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("examples run where a runtime can be made").block_on(async {
        let broker = MemoryBroker::start().await.expect("nothing is in its way");
        let client = broker.client().await.expect("it runs");
        let made = client.admin().create_queue("orders", phalanx_client::QueueSettings::default()).await;
        made.expect("a new queue");
        client.send("orders", ["three anvils"]).await.expect("it takes a message");
        example(client).await.expect("the example works");
    });
}
