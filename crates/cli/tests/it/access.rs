//! Access rules from the command line: an administrator sets up rules and passwords, and the audit log
//! records who did what.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use phalanx_local_cluster::{ClusterOptions, LocalCluster};
use serde_json::{Value, json};

use crate::commands::{CommandResult, Shell};

pub const ROOT: &str = "correct horse";
pub const ANN: &str = "battery staple";

/// A node with access rules, access keys, and an audit log of its own.
pub fn options(dir: &Path, audit: &Path) -> ClusterOptions {
    let (password, key_secret) = (dir.join("password"), dir.join("key-secret"));
    fs::write(&password, format!("{ROOT}\n")).expect("a file");
    fs::write(&key_secret, "an example of 32 bytes, or more.").expect("a file");
    fs::set_permissions(&key_secret, Permissions::from_mode(0o600)).expect("it is ours");
    let mut options = ClusterOptions::new(env!("CARGO_BIN_EXE_phalanx"), dir);
    (options.nodes, options.shards) = (1, 2);
    options.config = format!(
        "[access]\nenabled = true\npassword_file = '{}'\nkey_secret = '{}'\n[audit]\nfile = '{}'\n",
        password.display(),
        key_secret.display(),
        audit.display(),
    );
    options
}

/// Prints and revokes the access key of `user:ann`. Returns its secret.
fn use_access_key(root: impl Fn(&str) -> CommandResult, ann: impl Fn(&str) -> CommandResult) -> String {
    let key =
        || -> Value { serde_json::from_str(&root("access key user:ann --output json").ok()).expect("JSON") };
    let first = key();
    assert_eq!((&first["name"], first.as_object().map(|key| key.len())), (&json!("user:ann"), Some(3)));
    let (id, secret) = (first["id"].as_str().expect("a text"), first["secret"].as_str().expect("a text"));
    let said = root("access key user:ann").ok();
    assert!(said.contains(secret) && said.contains(id), "{said}");
    root("access revoke-keys user:ann").ok();
    assert_ne!(key()["id"], first["id"]);
    ann("access key user:ann").fails(1, &["may not administrate the cluster"]);
    root("access key ann").fails(1, &["must be user:NAME"]);
    secret.to_owned()
}

/// Asks what `user:ann` may do, and what she and the administrator did.
fn check_and_audit(root: impl Fn(&str) -> CommandResult, ann: impl Fn(&str) -> CommandResult) {
    assert_eq!(ann("access check --namespace elsewhere").ok().trim(), "user:ann");
    let said = ann("access check send orders.eu").ok();
    let by_role = "(role:shop has `allow send,observe orders.* in default`)";
    assert_eq!(said.trim(), format!("yes, user:ann: send orders.eu in default {by_role}"));
    let refused = root("access check --as user:ann send,observe,cluster orders.secret --output json");
    assert_eq!(refused.status, 1);
    let check: Value = serde_json::from_str(&refused.out).expect("JSON");
    let told =
        |at: usize| ["allowed", "entry"].map(|field| check["decisions"][at][field].to_string()).join(" ");
    assert_eq!([0, 1, 2].map(told), [r#"false "user:ann""#, r#"true "role:shop""#, "false null"]);
    assert_eq!(check["decisions"][0]["rule"]["rule"], "deny");
    ann("access check --as user:bob send orders.eu").fails(1, &["may not administrate the cluster"]);

    let said = root("audit bills").ok();
    assert!(["user:administrator", "CreateQueue", "bills"].iter().all(|word| said.contains(word)), "{said}");
    let audit: Value =
        serde_json::from_str(&root("audit --by user:ann --count 1 --output json").ok()).expect("JSON");
    assert_eq!((audit["entries"].as_array().map(Vec::len), &audit["has_more"]), (Some(1), &json!(true)));
    assert_eq!(audit["entries"][0]["outcome"], "PERMISSION_DENIED");
    ann("audit bills").fails(1, &["user:ann may not administrate \"bills\""]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s14_users_work_with_what_is_theirs_and_no_log_has_a_password() {
    let dir = tempfile::tempdir().expect("a directory");
    let audit = dir.path().join("audit.log");
    let options = options(dir.path(), &audit);
    let mut cluster = LocalCluster::start(&options).await.expect("it starts");
    let shell = Shell { servers: cluster.addresses().join(","), contexts: dir.path().join("contexts.toml") };
    let shell = &shell;
    let user = |name: &'static str, password: &'static str| {
        move |line: &str| {
            let user = [("PHALANX_USER", name), ("PHALANX_PASSWORD", password)];
            shell.run_with_variables(
                line,
                ANN,
                &[&user[..], &[("PHALANX_SERVERS", shell.servers.as_str())]].concat(),
            )
        }
    };
    let (root, ann) = (user("administrator", ROOT), user("ann", ANN));

    shell.run("queue list").fails(1, &["who says no name"]);
    root("queue create orders.eu").ok();
    root("queue create bills").ok();
    ann("send orders.eu x").fails(1, &["the user name or the password is wrong"]);
    let said = root("access allow role:shop send,observe orders.*").ok();
    assert_eq!(said.trim(), "role:shop: allow send,observe orders.* in default");
    root("access password user:ann").ok();
    root("access grant user:ann shop").ok();
    root("access deny user:ann send orders.secret").ok();
    root("access allow user:ann receive,cluster orders.eu").ok();
    root("access revoke user:ann cluster").ok();
    let listed: Value = serde_json::from_str(&root("access list --output json").ok()).expect("JSON");
    let deny =
        json!({ "rule": "deny", "actions": ["send"], "namespace": "default", "queues": "orders.secret" });
    let allow =
        json!({ "rule": "allow", "actions": ["receive"], "namespace": "default", "queues": "orders.eu" });
    let expected = json!({
        "name": "user:ann", "roles": ["role:shop"], "password": true, "rules": [deny, allow], "limits": {}
    });
    assert_eq!(listed[1], expected);

    let secret = use_access_key(root, ann);
    check_and_audit(root, ann);
    root("queue create a\u{202e}b").fails(1, &["U+202E"]);
    ann("send orders.eu hello").ok();
    assert!(ann("receive orders.eu").ok().contains("hello"));
    see_and_apply_only_what_is_allowed(ann, dir.path());
    ann("send orders.secret x").fails(1, &["user:ann may not send to \"orders.secret\""]);
    root("access delete role:shop").fails(1, &["user:ann"]);
    root("access delete user:ann").ok();
    ann("send orders.eu x").fails(1, &["the user name or the password is wrong"]);

    cluster.stop().await.expect("it stops");
    let text = fs::read_to_string(&audit).expect("an audit log");
    assert!(text.contains(r"a\u202eb") && !text.contains('\u{202e}'), "names are escaped: {text}");
    let lines: Vec<Value> =
        text.lines().map(|line| serde_json::from_str(line).expect("JSON lines")).collect();
    let has = |who: &str, action: &str, queue: &str, outcome: &str| {
        let wanted = [("who", who), ("queue", queue), ("outcome", outcome)];
        let is_it = |line: &&Value| wanted.iter().all(|(field, value)| line[field] == *value);
        lines
            .iter()
            .filter(is_it)
            .any(|line| line["action"].as_str().is_some_and(|path| path.ends_with(action)))
    };
    assert!(has("user:administrator", "/CreateQueue", "bills", "allowed"), "{text}");
    assert!(has("user:administrator", "/PutAccess", "", "allowed"), "{text}");
    assert!(has("user:ann", "/Send", "orders.secret", "refused"), "{text}");
    let log = fs::read_to_string(cluster.node(1).log_path()).expect("a log");
    assert!(has("user:administrator", "/CreateAccessKey", "", "allowed"), "{text}");
    for secret in [ROOT, ANN, "$argon2", &secret] {
        assert!(!text.contains(secret) && !log.contains(secret), "{secret:?} is in a log");
    }
    assert!(!log.contains("phalanx_audit"), "the audit log is apart");
}

fn see_and_apply_only_what_is_allowed(ann: impl Fn(&str) -> CommandResult, dir: &std::path::Path) {
    assert!(!ann("queue list").ok().contains("bills"));
    assert!(!ann("find s").ok().contains("bills"));
    let exported = ann("export");
    assert!(exported.err().contains("you may not see") && !exported.ok().contains("bills"));
    let file = dir.join("new.toml");
    std::fs::write(&file, "[[queue]]\nname = 'orders.us'").expect("a file");
    ann(&format!("apply --dry-run -f {}", file.display())).fails(1, &["user:ann may not manage"]);
    fs::write(&file, "queue = [{ name = 'orders.eu', forward_to = 'bills' }]").expect("a file");
    let refused = ann(&format!("apply -f {}", file.display()));
    assert!(refused.err().contains("user:ann may not send to"), "{}", refused.err());
}
