//! `Check` identifies the caller, agrees with real calls, and names the deciding rule.

use std::path::Path;
use std::time::Duration;

use phalanx_client::AccessAction::{Browse, Cluster, Manage, Observe, Receive, Send};
use phalanx_client::{
    Access, AccessAction, AccessQuestion, AccessRule, Client, Error, Peek, Policy, QueueSettings,
};

use crate::access::{PASSWORD, denied, rule, user, with_access_rules};
use crate::support::TestCluster;

const ANN: &str = "battery staple";
const QUEUES: [&str; 5] = ["orders.eu", "orders.secret", "bills", "hidden", "other"];

fn deny(actions: &[AccessAction], beginning: &str) -> AccessRule {
    AccessRule { deny: true, ..rule(actions, beginning) }
}

/// A node with the clients of its administrator and of `user:ann`, who has rules of her own and a role.
async fn start(dir: &Path) -> (TestCluster, Client, Client) {
    let mut cluster = with_access_rules(TestCluster::new(1), 1, dir, "");
    cluster.start_all().await;
    let root = user(&cluster, 1, "administrator", PASSWORD).await.unwrap();
    let rules = vec![rule(&[Send, Browse], "orders."), deny(&[Observe], "hidden")];
    root.admin()
        .put_access(Access { name: "role:shop".into(), rules, ..Access::default() }, None)
        .await
        .unwrap();
    let rules =
        vec![rule(&[Manage, Receive], "bills"), deny(&[Send], "orders.secret"), rule(&[Send], "hidden")];
    let ann = Access { name: "user:ann".into(), rules, roles: vec!["role:shop".into()], ..Access::default() };
    root.admin().put_access(ann, Some(ANN)).await.unwrap();
    let ann = user(&cluster, 1, "ann", ANN).await.unwrap();
    (cluster, root, ann)
}

/// A policy that fits no queue.
pub fn policy(name: &str) -> Policy {
    let settings = QueueSettings { length_max: Some(1), ..QueueSettings::default() };
    Policy { name: name.into(), pattern: "none".into(), precedence: 0, settings }
}

fn question(action: AccessAction, queue: &str) -> AccessQuestion {
    AccessQuestion::new(action, "default", queue)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_decision_names_its_rule_and_the_user_or_role_that_has_it() {
    let dir = tempfile::tempdir().unwrap();
    let (mut cluster, root, ann) = start(dir.path()).await;
    let cases = [
        (question(Manage, "bills"), true, "user:ann", Some(rule(&[Receive, Manage], "bills"))),
        (question(Send, "orders.eu"), true, "role:shop", Some(rule(&[Send, Browse], "orders."))),
        (question(Observe, "orders.eu"), true, "role:shop", Some(rule(&[Send, Browse], "orders."))),
        (question(Send, "orders.secret"), false, "user:ann", Some(deny(&[Send], "orders.secret"))),
        (question(Observe, "hidden"), false, "role:shop", Some(deny(&[Observe], "hidden"))),
        (question(Manage, "orders.eu"), false, "", None),
        (AccessQuestion::new(Send, "elsewhere", "orders.eu"), false, "", None),
        (question(Cluster, ""), false, "", None),
    ];
    let questions: Vec<_> = cases.iter().map(|case| case.0.clone()).collect();
    let own = ann.admin().check_access(None, &questions).await.unwrap();
    assert_eq!((own.subject.as_str(), own.is_enforced, own.decisions.len()), ("user:ann", true, cases.len()));
    for ((asked, is_allowed, entry, rule), decision) in cases.iter().zip(&own.decisions) {
        let found = (decision.is_allowed, decision.is_administrator, decision.entry.as_str(), &decision.rule);
        assert_eq!(found, (*is_allowed, false, *entry, rule), "{asked:?}");
    }

    assert_eq!(root.admin().check_access(Some("user:ann"), &questions).await.unwrap(), own);
    assert_eq!(ann.admin().check_access(Some("user:ann"), &questions).await.unwrap(), own);
    denied(ann.admin().check_access(Some("role:shop"), &[]).await, "may not administrate the cluster");
    let everything = root.admin().check_access(None, &questions).await.unwrap().decisions;
    assert!(everything.iter().all(|one| one.is_allowed && one.is_administrator && one.rule.is_none()));
    let nothing = root.admin().check_access(Some("user:unknown"), &questions).await.unwrap().decisions;
    assert!(nothing.iter().all(|one| !one.is_allowed && one.rule.is_none()));
    let too_many = ann.admin().check_access(None, &vec![question(Send, "q"); 1_001]).await;
    assert!(matches!(too_many, Err(Error::Invalid { .. })), "{too_many:?}");
    cluster.stop_all().await;
}

/// Whether the call that needs this permission succeeds.
async fn attempt(client: &Client, AccessQuestion { action, queue, .. }: &AccessQuestion) -> bool {
    let admin = client.admin();
    let outcome = match action {
        Cluster => admin.access_list().await.map(drop),
        Observe if queue.is_empty() => admin.status().await.map(drop),
        Manage if queue.is_empty() => admin.put_policy(policy("p")).await,
        Send => client.send(queue, ["one"]).await.map(drop),
        Receive => client.receiver(queue).receive(1, Duration::ZERO).await.map(drop),
        Browse => admin.peek(queue, Peek::default()).await.map(drop),
        Manage => admin.redrive(queue, &[]).await.map(drop),
        _ => admin.queue_info(queue).await.map(drop),
    };
    assert!(matches!(outcome, Ok(()) | Err(Error::Denied { .. })), "{action:?} {queue}: {outcome:?}");
    outcome.is_ok()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_agrees_with_what_the_calls_do() {
    let dir = tempfile::tempdir().unwrap();
    let (mut cluster, root, ann) = start(dir.path()).await;
    let mut questions =
        vec![question(Cluster, ""), question(Manage, ""), AccessQuestion::new(Observe, "", "")];
    for queue in QUEUES {
        root.admin().create_queue(queue, QueueSettings::default()).await.unwrap();
        questions.extend([Send, Receive, Browse, Manage, Observe].map(|action| question(action, queue)));
    }
    let rules = vec![AccessRule::everywhere([Observe, Manage]), deny(&[Manage], "bills")];
    let bob = Access { name: "user:bob".into(), rules, ..Access::default() };
    root.admin().put_access(bob, Some(ANN)).await.unwrap();
    let bob = user(&cluster, 1, "bob", ANN).await.unwrap();
    for client in [ann, bob, root] {
        let check = client.admin().check_access(None, &questions).await.unwrap();
        for (asked, decision) in questions.iter().zip(check.decisions) {
            assert_eq!(attempt(&client, asked).await, decision.is_allowed, "{}: {asked:?}", check.subject);
        }
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_caller_without_any_right_learns_its_name_but_only_with_its_password() {
    let dir = tempfile::tempdir().unwrap();
    let (mut cluster, root, _) = start(dir.path()).await;
    root.admin()
        .put_access(Access { name: "user:new".into(), ..Access::default() }, Some(ANN))
        .await
        .unwrap();
    let builder = || Client::builder().addresses([cluster.client_address(1)]);
    let who = async |client: Client| client.admin().check_access(None, &[]).await;

    let known = who(builder().user("new", ANN).build().unwrap()).await.unwrap();
    assert_eq!((known.subject.as_str(), known.is_enforced, known.decisions.len()), ("user:new", true, 0));
    denied(who(builder().user("new", PASSWORD).build().unwrap()).await, "the password is wrong");
    denied(who(builder().build().unwrap()).await, "who says no name");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_access_control_everything_is_allowed_and_nobody_has_a_name() {
    let mut cluster = TestCluster::started(1).await;
    let admin = Client::connect([cluster.client_address(1)]).await.unwrap().admin();
    for subject in [None, Some("user:ann")] {
        let check = admin.check_access(subject, &[question(Cluster, "")]).await.unwrap();
        assert_eq!((check.subject.as_str(), check.is_enforced), ("", false));
        assert!(check.decisions[0].is_allowed && !check.decisions[0].is_administrator);
    }
    cluster.stop_all().await;
}
