//! Connects through a proxy that maps ports: the addresses that the nodes advertise are unusable, and
//! everything works nevertheless.

use std::time::{Duration, Instant};

use phalanx_client::{Client, QueueSettings};
use phalanx_local_cluster::{ClusterOptions, LocalCluster};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};

const QUEUE: &str = "orders";
const ROUNDS: u64 = 50;
/// Time limit for whatever the test waits for.
const DEADLINE: Duration = Duration::from_secs(60);

/// A listener whose connections are forwarded to a node.
pub struct Proxy {
    address: String,
    task: AbortHandle,
}

impl Proxy {
    async fn start(node: u16) -> Self {
        Self::on(TcpListener::bind("127.0.0.1:0").await.expect("a free port"), node)
    }

    /// Forwards the connections of `listener` to the port `node`.
    pub fn on(listener: TcpListener, node: u16) -> Self {
        let address = format!("http://{}", listener.local_addr().expect("it is bound"));
        let task = tokio::spawn(async move {
            let mut links = JoinSet::new();
            loop {
                let Ok((mut client, _)) = listener.accept().await else { return };
                links.spawn(async move {
                    if let Ok(mut server) = TcpStream::connect(("127.0.0.1", node)).await {
                        // Either side may close the connection at any time.
                        let _ = tokio::io::copy_bidirectional(&mut client, &mut server).await;
                    }
                });
                while links.try_join_next().is_some() {}
            }
        });
        Self { address, task: task.abort_handle() }
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Sends and consumes messages, whose numbers continue from `first`.
async fn work(client: &Client, first: u64) {
    let producer = client.producer(QUEUE).open().await.expect("the queue is there");
    let mut consumer = client.consumer(QUEUE).open().await.expect("the queue is there");
    for number in first..first + ROUNDS {
        assert_eq!(producer.send(number.to_string()).await.expect("confirmed").sequence, number);
        let next = tokio::time::timeout(DEADLINE, consumer.next()).await.expect("a message is there");
        let delivery = next.expect("nobody closed it").expect("the queue is there");
        assert_eq!(delivery.body(), number.to_string().as_bytes());
        delivery.ack().await.expect("acknowledged");
    }
    producer.close().await.expect("all was confirmed");
    consumer.close().await.expect("a clean goodbye");
    assert_eq!(client.admin().queue_info(QUEUE).await.expect("it is looked at").ready, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_stays_on_the_ports_it_was_given_when_advertised_addresses_lead_nowhere() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut options = ClusterOptions::new(env!("CARGO_BIN_EXE_phalanx"), dir.path());
    options.shards = 1;
    // Nothing listens on these reserved ports, so connections are refused.
    options.advertised = Some((1..=3).map(|port| format!("127.0.0.1:{port}")).collect());
    let mut cluster = LocalCluster::start(&options).await.expect("three nodes become a cluster");
    let direct = Client::connect(cluster.addresses()).await.expect("the cluster is there");
    direct.admin().create_queue(QUEUE, QueueSettings::default()).await.expect("a new queue");
    let leader = direct.admin().queue_info(QUEUE).await.expect("it is there").leader_node;
    drop(direct);

    // The client knows one port, and it does not lead to the leader.
    let seed = leader % 3 + 1;
    let port = |cluster: &mut LocalCluster, node: u64| cluster.node(node).ports().client;
    let first = Proxy::start(port(&mut cluster, seed)).await;
    let client = Client::connect([first.address.as_str()]).await.expect("the proxy leads to a node");
    let begin = Instant::now();
    work(&client, 1).await;
    println!("{ROUNDS} rounds through a forwarding node: {:?}", begin.elapsed());

    cluster.node(leader).kill().await.expect("it was running");
    let begin = Instant::now();
    work(&client, 1 + ROUNDS).await;
    println!("{ROUNDS} rounds after the leader was killed: {:?}", begin.elapsed());
    cluster.node(leader).spawn().expect("it starts again");
    cluster.node(leader).wait_ready(DEADLINE).await.expect("it comes back");

    // Now the client knows two ports, and the node behind the first one is killed.
    let second = Proxy::start(port(&mut cluster, leader)).await;
    let addresses = [first.address.as_str(), second.address.as_str()];
    let client = Client::connect(addresses).await.expect("the proxies lead to nodes");
    work(&client, 1 + 2 * ROUNDS).await;
    cluster.node(seed).kill().await.expect("it was running");
    work(&client, 1 + 3 * ROUNDS).await;
    cluster.stop().await.expect("they stop");
}
