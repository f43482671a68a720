//! A node whose log is blocked: which calls it rejects, and that it loses nothing.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;
use phalanx_proto::channel::Channel;
use phalanx_proto::v1;
use phalanx_proto::v1::messages_client::MessagesClient;
use phalanx_proto::v1::queues_client::QueuesClient;
use phalanx_server::config::NodeConfig;
use phalanx_server::node::platform::Platform;
use phalanx_server::node::{Node, RunningNode};
use phalanx_server::platform::threads::{CommitterHandle, LogDriver};
use phalanx_server::status::{self, Reason};
use phalanx_storage::wal::Wal;
use tempfile::TempDir;
use tokio::task::JoinHandle;
use tonic::Status;
use tonic::transport::Endpoint;

use crate::message_calls::{
    Consumer, attach, receive_request, send_request, settle_item, settle_request, texts, tokens,
};
use crate::support::{SOON, eventually};

/// A committer that works only while `open` is set.
struct GatedLogDriver {
    open: Arc<AtomicBool>,
}

struct GatedCommitter {
    stop: Arc<AtomicBool>,
    thread: Option<std::thread::JoinHandle<()>>,
}

impl LogDriver for GatedLogDriver {
    fn start(&self, wal: Arc<Wal>, _: Arc<dyn Fn(String) + Send + Sync>) -> Box<dyn CommitterHandle> {
        let (open, stop) = (Arc::clone(&self.open), Arc::new(AtomicBool::new(false)));
        let stopped = Arc::clone(&stop);
        let thread = std::thread::spawn(move || {
            while !stopped.load(Ordering::Acquire) {
                let worked = open.load(Ordering::Acquire) && wal.commit_pending().expect("a sound disk");
                if !worked {
                    std::thread::sleep(Duration::from_millis(1));
                }
            }
        });
        Box::new(GatedCommitter { stop, thread: Some(thread) })
    }
}

impl CommitterHandle for GatedCommitter {
    fn heartbeat(&self) -> u64 {
        0
    }
}

impl Drop for GatedCommitter {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Release);
        self.thread.take().expect("it is dropped once").join().expect("it ends well");
    }
}

struct SingleNode {
    node: RunningNode,
    is_log_open: Arc<AtomicBool>,
    _dir: TempDir,
}

impl SingleNode {
    async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut config = NodeConfig::default();
        config.node.id = 1;
        config.node.data_dir = dir.path().to_owned();
        for listen in [&mut config.client.listen, &mut config.peer.listen, &mut config.admin.listen] {
            *listen = "127.0.0.1:0".to_owned();
        }
        // No other node connects to this one, and the tests ask it for its real addresses.
        config.client.advertise = "127.0.0.1:9".to_owned();
        config.peer.advertise = "127.0.0.1:9".to_owned();
        config.cluster.shards = 1;
        config.limits.request_bytes = 4 * 1024 * 1024;
        config.wal.segment_bytes = 16 * 1024 * 1024;
        config.wal.budget_bytes = 128 * 1024 * 1024;
        let fatal = Arc::new(|why: String| panic!("fatal: {why}"));
        let mut platform = Platform::production(&config, fatal).unwrap();
        let is_log_open = Arc::new(AtomicBool::new(true));
        platform.log_driver = Arc::new(GatedLogDriver { open: Arc::clone(&is_log_open) });
        let node =
            tokio::time::timeout(SOON, Node::start(config, platform)).await.unwrap().expect("it starts");
        Self { node, is_log_open, _dir: dir }
    }

    fn channel(&self) -> Channel {
        Endpoint::from_shared(format!("http://{}", self.node.addresses().client))
            .unwrap()
            .connect_lazy()
            .into()
    }

    fn messages(&self) -> MessagesClient {
        MessagesClient::new(self.channel())
    }

    async fn create_orders(&self) {
        eventually("the queue is created", async || {
            let request =
                v1::CreateQueueRequest { name: "orders".to_owned(), ..v1::CreateQueueRequest::default() };
            QueuesClient::new(self.channel()).create_queue(request).await.ok()
        })
        .await;
    }

    /// Blocks the log, and sends until sends are refused.
    async fn overload(&self) -> Vec<Sending> {
        self.is_log_open.store(false, Ordering::Release);
        // Three connections: each takes a bounded number of calls at a time.
        let clients = [self.messages(), self.messages(), self.messages()];
        let sends = (0..48).map(|number| spawn_send(&clients[number as usize % 3], number, 900 * 1024));
        let sends: Vec<_> = sends.collect();
        eventually("some are refused while the log stands", async || {
            sends.iter().any(JoinHandle::is_finished).then_some(())
        })
        .await;
        sends
    }

    /// Like [`Self::overload`], until even the smallest send is refused.
    async fn fill_up(&self) -> Vec<Sending> {
        let mut sends = self.overload().await;
        for halvings in 0..12_u64 {
            let client = self.messages();
            for number in 0..4 {
                sends.push(spawn_send(&client, 100 + 4 * halvings + number, (512 * 1024) >> halvings));
            }
        }
        let mut tiny = Vec::new();
        eventually("the smallest is refused", async || {
            tiny.push(spawn_send(&self.messages(), 1_000 + tiny.len() as u64, 1));
            tiny.iter().any(JoinHandle::is_finished).then_some(())
        })
        .await;
        sends.append(&mut tiny);
        sends
    }

    /// Uses up the reserve for small commands as well.
    async fn fill_reserve(&self) -> Vec<Putting> {
        let sizes = std::iter::repeat_n(60 * 1024, 34)
            .chain((1..8).flat_map(|halvings| [(60 * 1024) >> halvings; 2]));
        let mut puts: Vec<_> =
            sizes.enumerate().map(|(number, bytes)| spawn_put(self, number, bytes)).collect();
        let mut tiny = Vec::new();
        eventually("the smallest is refused", async || {
            tiny.push(spawn_put(self, puts.len() + tiny.len(), 1));
            tiny.iter().any(JoinHandle::is_finished).then_some(())
        })
        .await;
        puts.append(&mut tiny);
        puts
    }
}

type Sending = JoinHandle<Result<tonic::Response<v1::SendResponse>, Status>>;
type Putting = JoinHandle<Result<tonic::Response<v1::PutScheduleResponse>, Status>>;

/// Puts a schedule that does not fire during the test. Of all commands besides sends, it can be the largest.
fn spawn_put(lone: &SingleNode, number: usize, bytes: usize) -> Putting {
    let message = Some(v1::Message { body: vec![b'x'; bytes].into(), ..v1::Message::default() });
    let (name, cron) = (format!("yearly-{number}"), "0 0 1 1 *".to_owned());
    let schedule = Some(v1::Schedule { name, cron, message, ..v1::Schedule::default() });
    let request =
        v1::PutScheduleRequest { queue: "orders".to_owned(), schedule, ..v1::PutScheduleRequest::default() };
    let mut queues = QueuesClient::new(lone.channel());
    tokio::spawn(async move { queues.put_schedule(request).await })
}

fn spawn_send(client: &MessagesClient, number: u64, bytes: usize) -> Sending {
    let mut client = client.clone();
    let mut request = send_request("orders", &[&"x".repeat(bytes)]);
    request.request_id = [[0; 8], (number + 1).to_be_bytes()].concat().into();
    tokio::spawn(async move { client.send(request).await })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn overload_is_refused_early_settles_still_get_in_and_what_was_accepted_is_kept() {
    let lone = SingleNode::start().await;
    lone.create_orders().await;
    lone.messages().send(send_request("orders", &["first"])).await.unwrap();
    let first = lone.messages().receive(receive_request("orders", 1, 1, Duration::ZERO)).await.unwrap();
    let held = tokens(&first.into_inner().deliveries);

    let sends = lone.overload().await;
    let mut settling = lone.messages();
    let item = settle_item(v1::SettleAction::Ack, &held);
    let settle = tokio::spawn(async move { settling.settle(settle_request("orders", 1, item)).await });
    lone.is_log_open.store(true, Ordering::Release);

    let settled = tokio::time::timeout(SOON, settle).await.unwrap().unwrap().expect("the reserve lets it in");
    assert_eq!(settled.into_inner().outcomes[0].result, v1::SettleResult::Acked as i32);
    let (mut accepted, mut overloaded) = (0, 0);
    for answer in join_all(sends).await {
        match answer.unwrap() {
            Ok(_) => accepted += 1,
            Err(error) => {
                assert!(status::has_reason(&error, Reason::Overloaded), "{error:?}");
                assert!(status::retry_delay_of(&error).is_some());
                overloaded += 1;
            }
        }
    }
    assert!(accepted > 0 && overloaded > 0, "{accepted} accepted, {overloaded} refused");
    let request = v1::GetQueueRequest { name: "orders".to_owned(), ..v1::GetQueueRequest::default() };
    let info = QueuesClient::new(lone.channel()).get_queue(request).await.unwrap().into_inner();
    assert_eq!(info.ready, accepted, "all that was accepted, and nothing else");
    lone.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refused_repetition_of_an_attach_leaves_no_consumer_that_nobody_reads_for() {
    let lone = SingleNode::start().await;
    lone.create_orders().await;
    let first = Consumer::attach(lone.channel(), attach("orders", 1, 1, 100)).await.expect("attached");
    let (sends, puts) = (lone.fill_up().await, lone.fill_reserve().await);
    let again = tokio::spawn(Consumer::attach(lone.channel(), attach("orders", 1, 1, 100)));
    // The new attach replaces the first one, so its stream ends.
    let mut first = first;
    while matches!(first.frame().await, Ok(Some(()))) {}
    lone.is_log_open.store(true, Ordering::Release);
    let refused = tokio::time::timeout(SOON, again).await.unwrap().unwrap().err().expect("no room for it");
    assert!(status::has_reason(&refused, Reason::Overloaded), "{refused:?}");
    join_all(sends).await;
    join_all(puts).await;
    // The first consumer keeps its messages, but gets no new ones. All new messages go to the other consumer.
    let mut wanted = attach("orders", 2, 1, 2_000);
    wanted.window = Some(v1::Window { messages: 2_000, bytes: 64 * 1024 * 1024 });
    let mut other = Consumer::attach(lone.channel(), wanted).await.expect("attached");
    for number in 0..8 {
        let mut request = send_request("orders", &["new"]);
        request.request_id = vec![number + 1; 16].into();
        lone.messages().send(request).await.expect("there is room again");
    }
    while texts(&other.deliveries).iter().filter(|text| *text == "new").count() < 8 {
        other.frame().await.expect("the stream goes on").expect("the stream goes on");
    }
    lone.node.shutdown().await;
}
