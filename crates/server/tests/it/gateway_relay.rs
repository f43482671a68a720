//! `Gateways`: requests reach gateways through any node, on behalf of the authenticated caller.

use std::sync::Arc;

use futures::StreamExt as _;
use phalanx_client::gateways::{
    self, AskGatewayRequest, Attachment, GATEWAY_ANSWER_BYTES_MAX, GatewayChange, GatewayOutcome,
};
use phalanx_client::{Access, AccessAction, AccessRule, AuditQuery, Client, Error};
use phalanx_proto::channel::Channel;
use phalanx_proto::v1::gateways_client::GatewaysClient;
use phalanx_raft::{ConnectionPurpose, Dialer};
use tower::ServiceExt as _;

use crate::access::{PASSWORD, denied, user, with_access_rules};
use crate::support::{TestCluster, eventually};

async fn through(cluster: &TestCluster, node: u64) -> Client {
    Client::builder().addresses([cluster.client_address(node)]).go_to_leader(false).connect().await.unwrap()
}

async fn attach(client: &Client) -> Result<Attachment, Error> {
    gateways::attach(client, &["line".to_owned()]).await
}

/// A gateway that greets the caller, and denies `user:ann` everything.
async fn start_gateway(client: &Client) {
    let mut attachment = attach(client).await.unwrap();
    tokio::spawn(async move {
        while let Some(question) = attachment.questions.next().await {
            let outcome =
                if question.caller == "user:ann" { GatewayOutcome::Denied } else { GatewayOutcome::Done };
            let greeting = format!("hello {}", question.caller);
            attachment.answers.send((question.id, outcome, greeting.into())).await.unwrap();
        }
    });
}

fn question(to_all: bool) -> AskGatewayRequest {
    AskGatewayRequest { protocol: "line".into(), to_all, ..Default::default() }
}

/// The nodes that answered, and those that were silent.
async fn reached(client: &Client, to_all: bool) -> (Vec<u64>, Vec<u64>) {
    let response = gateways::ask(client, &question(to_all)).await.unwrap();
    assert!(response.answers.iter().all(|answer| answer.body == "hello "), "{response:?}");
    (response.answers.iter().map(|answer| answer.node).collect(), response.silent_nodes)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gateways_are_found_on_any_node_without_a_quorum_and_dead_nodes_are_named() {
    let mut cluster = TestCluster::started(3).await;
    let client = through(&cluster, 1).await;
    let until_reached = async |to_all, answered: &[u64], silent: &[u64]| {
        let expected = (answered.to_vec(), silent.to_vec());
        eventually(&format!("{expected:?}"), async || {
            (reached(&client, to_all).await == expected).then_some(())
        })
        .await;
    };
    until_reached(false, &[], &[]).await;
    start_gateway(&through(&cluster, 3).await).await;
    until_reached(false, &[3], &[]).await;
    start_gateway(&client).await;
    until_reached(false, &[1], &[]).await;
    until_reached(true, &[1, 3], &[]).await;
    assert_eq!(gateways::list(&client).await.unwrap().protocols, ["line"]);

    let mut forged = tonic::Request::new(question(false));
    forged.metadata_mut().insert("phalanx-hop", "1".parse().unwrap());
    forged.metadata_mut().insert("phalanx-principal", "name:user:administrator".parse().unwrap());
    let response = GatewaysClient::new(cluster.channel(1)).ask_gateway(forged).await.unwrap();
    assert_eq!(response.get_ref().answers[0].body, "hello ");

    cluster.crash(2).await;
    cluster.crash(3).await;
    until_reached(true, &[1], &[2, 3]).await;
    assert_eq!(client.admin().read_audit(&AuditQuery::default()).await.unwrap().entries, []);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_administrators_attach_and_a_forwarded_change_keeps_its_caller_and_is_audited_once() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = with_access_rules(TestCluster::new(3), 3, dir.path(), "");
    cluster.start_all().await;
    let root = user(&cluster, 1, "administrator", PASSWORD).await.unwrap();
    let actions = AccessAction::ALL.into_iter().filter(|action| *action != AccessAction::Cluster);
    let access =
        Access { name: "user:ann".into(), rules: vec![AccessRule::everywhere(actions)], ..Access::default() };
    root.admin().put_access(access, Some(PASSWORD)).await.unwrap();
    let ann = eventually("the node knows ann", async || user(&cluster, 2, "ann", PASSWORD).await.ok()).await;
    denied(attach(&ann).await.map(drop), "may not administrate the cluster");
    start_gateway(&root).await;
    eventually("node 2 reaches node 1", async || gateways::list(&ann).await.unwrap().protocols.pop()).await;

    let change =
        GatewayChange { namespace: "default".into(), name: "g".into(), action: "reset group".into() };
    let change = AskGatewayRequest { change: Some(change), ..question(true) };
    assert_eq!(gateways::ask(&ann, &change).await.unwrap().answers[0].body, "hello user:ann");
    gateways::ask(&root, &change).await.unwrap();
    gateways::ask(&root, &question(true)).await.unwrap();
    let mut entries = root.admin().read_audit(&AuditQuery::default()).await.unwrap().entries;
    entries.retain(|entry| entry.call == "AskGateway");
    entries.sort_by_key(|entry| entry.node);
    let lines =
        entries.iter().map(|one| format!("{} {} {} {}", one.subject, one.detail, one.name, one.outcome));
    assert_eq!(
        lines.collect::<Vec<_>>(),
        ["user:administrator line: reset group g ok", "user:ann line: reset group g PERMISSION_DENIED"]
    );
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_answer_may_exceed_a_request_and_past_its_own_limit_the_gateway_is_detached() {
    let mut cluster = TestCluster::new(1);
    cluster.config_mut(1).limits.request_bytes = 65_536;
    cluster.start_all().await;
    let (client, request) = (through(&cluster, 1).await, question(false));
    let mut attachment = attach(&client).await.unwrap();
    for (sent, received) in
        [(GATEWAY_ANSWER_BYTES_MAX, GATEWAY_ANSWER_BYTES_MAX), (GATEWAY_ANSWER_BYTES_MAX + 1, 0)]
    {
        let answer = async {
            let id = attachment.questions.next().await.unwrap().id;
            attachment.answers.send((id, GatewayOutcome::Done, vec![7; sent].into())).await.unwrap();
        };
        let (response, ()) = tokio::join!(gateways::ask(&client, &request), answer);
        assert_eq!(response.unwrap().answers[0].body.len(), received);
    }
    assert!(attachment.questions.next().await.is_none());
    assert_eq!(reached(&client, false).await, (vec![], vec![]));
    cluster.stop_all().await;
}

/// Calls for gateways reach the other nodes under a name that they do not know.
struct OlderPeers(Arc<dyn Dialer>);

impl Dialer for OlderPeers {
    fn channel(&self, address: &str, purpose: ConnectionPurpose) -> Channel {
        let channel = self.0.channel(address, purpose);
        Channel::over(tower::service_fn(move |mut request: http::Request<tonic::body::Body>| {
            *request.uri_mut() = request.uri().to_string().replace("Gateways/", "Later/").parse().unwrap();
            channel.clone().oneshot(request)
        }))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_node_is_named_and_not_taken_for_one_without_gateways() {
    let mut cluster = TestCluster::new(3);
    cluster.wrap_dialers(|dialer| Arc::new(OlderPeers(dialer)));
    cluster.start_all().await;
    assert_eq!(reached(&through(&cluster, 1).await, false).await, (vec![], vec![2, 3]));
    cluster.stop_all().await;
}
