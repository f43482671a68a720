//! The gateway for RabbitMQ in a real node: logins, access rules, import and backups. The management API
//! acts through the same sessions as AMQP does.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use phalanx_local_cluster::{LocalCluster, hold_free_port};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use serde_json::{Value, json};

use crate::access::{ANN, ROOT, options};
use crate::commands::{CommandResult, Shell};

const AS_ROOT: (&str, &str) = ("administrator", ROOT);
const AS_ANN: (&str, &str) = ("ann", ANN);

struct Gateway {
    cluster: LocalCluster,
    shell: Shell,
    port: u16,
}

impl Gateway {
    async fn start(dir: &Path, access_config: &str) -> Self {
        let port = hold_free_port().expect("a port").local_addr().expect("its address").port();
        let mut options = options(dir, &dir.join("audit.log"));
        let sections =
            format!("[gateway.amqp]\nmanagement_listen = '127.0.0.1:{port}'\n[access]\n{access_config}");
        options.config = options.config.replace("[access]", &sections);
        let cluster = LocalCluster::start(&options).await.expect("it starts");
        let shell = Shell { servers: cluster.addresses().join(","), contexts: dir.join("contexts.toml") };
        let gateway = Self { cluster, shell, port };
        wait_until(|| {
            TcpStream::connect(("127.0.0.1", port)).is_ok() && gateway.request(AS_ROOT, "GET whoami").0 == 200
        });
        gateway
    }

    fn run(&self, (user, password): (&str, &str), line: &str, input: &str) -> CommandResult {
        let variables = [
            ("PHALANX_USER", user),
            ("PHALANX_PASSWORD", password),
            ("PHALANX_SERVERS", &self.shell.servers),
        ];
        self.shell.run_with_variables(line, input, &variables)
    }

    /// `line` is the method, the path, and the body if there is one.
    fn request(&self, (user, password): (&str, &str), line: &str) -> (u16, Value) {
        let parts: Vec<_> = line.splitn(3, ' ').collect();
        let (login, body) = (STANDARD.encode(format!("{user}:{password}")), parts[2..].concat());
        let headers =
            format!("authorization: Basic {login}\r\ncontent-length: {}\r\nconnection: close", body.len());
        let mut socket = TcpStream::connect(("127.0.0.1", self.port)).expect("it listens");
        write!(socket, "{} /api/{} HTTP/1.1\r\n{headers}\r\n\r\n{body}", parts[0], parts[1])
            .expect("it reads");
        let mut answer = String::new();
        socket.read_to_string(&mut answer).expect("it answers");
        let (head, body) = answer.split_once("\r\n\r\n").expect("HTTP");
        (head[9..12].parse().expect("a status"), serde_json::from_str(body).unwrap_or_default())
    }

    /// Each line of `script` is the expected status and a request.
    fn expect(&self, login: (&str, &str), script: &str) {
        for (expected, line) in script.lines().filter_map(|line| line.trim().split_once(' ')) {
            let (status, body) = self.request(login, line);
            assert_eq!(status.to_string(), expected, "{line}: {body}");
        }
    }

    fn depth(&self, queue: &str) -> Value {
        self.request(AS_ROOT, &format!("GET queues/{queue}")).1["messages"].clone()
    }
}

pub fn wait_until(condition: impl Fn() -> bool) {
    let is_met = (0..1_200).any(|_| {
        std::thread::sleep(Duration::from_millis(50));
        condition()
    });
    assert!(is_met, "waited in vain");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn passwords_access_keys_and_tokens_log_in() {
    let dir = tempfile::tempdir().expect("a directory");
    let (issuer, keys) = (phalanx_local_cluster::signer::Signer::new("one"), dir.path().join("keys.json"));
    std::fs::write(&keys, issuer.keys()).expect("a file");
    let mut gateway = Gateway::start(dir.path(), &format!("token_keys = '{}'", keys.display())).await;
    gateway.expect(AS_ROOT, &format!(r#"201 PUT users/ann {{"password":"{ANN}"}}"#));
    let key: Value =
        serde_json::from_str(&gateway.run(AS_ROOT, "access key user:ann -o json", "").ok()).expect("JSON");
    let key = (key["id"].as_str().expect("text"), key["secret"].as_str().expect("text"));
    for (login, name) in
        [(AS_ANN, "ann"), (key, "ann"), (("administrator", &issuer.token("job", 3_600)), "token:job")]
    {
        assert_eq!(gateway.request(login, "GET whoami").1, json!({"name": name, "tags": ["management"]}));
    }
    gateway.run(AS_ROOT, "access revoke-keys user:ann", "").ok();
    for login in [("guest", "guest"), ("ann", ROOT), ("gateway", ""), key] {
        gateway.expect(login, "401 GET whoami");
    }
    gateway.cluster.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exchanges_give_no_right_that_the_rules_deny() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut gateway = Gateway::start(dir.path(), "").await;
    gateway.run(AS_ROOT, "access password user:ann", ANN).ok();
    gateway.run(AS_ROOT, "access allow user:ann manage *", "").ok();
    gateway.run(AS_ROOT, "access allow user:ann send,receive ann*", "").ok();
    gateway.expect(
        AS_ROOT,
        r#"201 PUT vhosts/other
        201 PUT queues/%2F/pay
        201 PUT exchanges/%2F/pay
        201 PUT exchanges/%2F/ann
        201 POST bindings/%2F/e/ann/q/pay {"routing_key":"pay"}"#,
    );
    let dead_to =
        |name| json!({"arguments": {"x-dead-letter-exchange": name, "x-dead-letter-routing-key": "pay"}});
    gateway.expect(AS_ANN, &format!("401 PUT queues/%2F/ann {}", dead_to("pay")));
    gateway.expect(AS_ANN, &format!("401 PUT queues/%2F/ann {}", dead_to("")));
    gateway.expect(AS_ANN, &format!("201 PUT queues/%2F/ann {}", dead_to("ann")));
    gateway.expect(
        AS_ANN,
        r#"404 GET queues/other
        401 PUT vhosts/mine
        401 PUT operator-policies/%2F/p {"pattern":"","definition":{"max-length":1}}
        201 PUT queues/%2F/ann.dead
        201 POST bindings/%2F/e/ann/q/ann.dead {"routing_key":"pay"}
        401 PUT users/ann {"tags":"administrator"}
        401 POST bindings/%2F/e/pay/q/ann
        401 POST bindings/%2F/e/ann/q/pay
        401 POST bindings/%2F/e/ann/e/pay
        401 PUT exchanges/%2F/ann2 {"arguments":{"alternate-exchange":"pay"}}
        401 PUT policies/%2F/p {"pattern":"pay","definition":{"dead-letter-exchange":"ann"}}
        401 POST exchanges/%2F/pay/publish {"payload":""}
        401 POST exchanges/%2F/ann/publish {"payload":"","routing_key":"pay"}
        401 POST queues/%2F/pay/get {"ackmode":"ack_requeue_true"}
        201 POST bindings/%2F/e/ann/q/ann
        200 POST exchanges/%2F/ann/publish {"payload":""}
        200 POST queues/%2F/ann/get {"ackmode":"reject_requeue_false"}"#,
    );
    gateway.run(AS_ANN, "record put ordinary key value", "").ok();
    gateway.run(AS_ANN, "record put ~gateway.amqp dead-letters/ann value", "").fails(1, &["may not"]);

    // The dead letter waits until the user who declared its queue may send to the target.
    wait_until(|| {
        std::fs::read_to_string(dir.path().join("audit.log"))
            .is_ok_and(|log| log.contains("amqp/dead-letter"))
    });
    wait_until(|| gateway.depth("%2F/ann.dead") == 1);
    assert_eq!(gateway.depth("%2F/pay"), 0);
    gateway.run(AS_ROOT, "access allow user:ann send pay", "").ok();
    wait_until(|| gateway.depth("%2F/pay") == 1);
    assert_eq!(gateway.depth("%2F/ann.dead"), 1);

    // Under a permission of RabbitMQ, `write` on the exchange is enough, unless a rule denies the queue.
    gateway.expect(
        AS_ROOT,
        r#"204 PUT permissions/%2F/ann {"configure":"","write":"^ann","read":""}
        201 PUT queues/%2F/bills
        201 POST bindings/%2F/e/ann/q/bills {"routing_key":"bills"}"#,
    );
    let publish = r#"POST exchanges/%2F/ann/publish {"payload":"","routing_key":"bills"}"#;
    gateway.expect(AS_ANN, &format!("200 {publish}"));
    gateway.run(AS_ROOT, "access deny user:ann send bills", "").ok();
    gateway.expect(AS_ANN, &format!("401 {publish}"));
    gateway.cluster.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_letters_outlast_their_declarer_and_reach_no_queue_that_was_closed_to_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut gateway = Gateway::start(dir.path(), "").await;
    gateway.run(AS_ROOT, "access password user:ann", ANN).ok();
    gateway.run(AS_ROOT, "access allow user:ann manage,send,receive ann*", "").ok();
    gateway.expect(
        AS_ANN,
        r#"201 PUT exchanges/%2F/ann {"type":"fanout"}
        201 PUT queues/%2F/ann.work {"arguments":{"x-dead-letter-exchange":"ann","x-message-ttl":1}}
        201 PUT queues/%2F/ann.dead
        201 POST bindings/%2F/e/ann/q/ann.dead"#,
    );
    gateway.expect(AS_ROOT, "201 PUT queues/%2F/pay\n201 POST bindings/%2F/e/ann/q/pay");
    gateway.expect(AS_ROOT, "204 DELETE users/ann");
    gateway.run(AS_ROOT, "send ann.work m", "").ok();
    wait_until(|| gateway.depth("%2F/ann.dead") == 1);
    let shown = || gateway.run(AS_ROOT, "object info amqp.queue ann.work", "").ok();
    wait_until(|| shown().contains("may not send to 'pay'"));
    wait_until(|| gateway.run(AS_ROOT, "check", "").ok().contains("ann.work cannot pass on"));
    assert_eq!(gateway.depth("%2F/pay"), 0);

    gateway.expect(AS_ROOT, "201 POST bindings/%2F/e/ann/q/pay");
    wait_until(|| gateway.depth("%2F/pay") == 1 && !shown().contains("cannot pass on"));
    gateway.cluster.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn imported_bindings_and_dead_letter_exchanges_survive_a_restore() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let expiring =
        json!({"x-message-ttl": 1, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"});
    let definitions = json!({
        "queues": [{"name": "q", "arguments": expiring}, {"name": "dead"}, {"name": "log", "type": "stream"}],
        "exchanges": [{"name": "x", "type": "fanout"}],
        "bindings": [{"source": "x", "destination": "q", "destination_type": "queue"}],
    });
    let (mut old, backup) = (Gateway::start(dirs[0].path(), "").await, dirs[0].path().join("backup"));
    old.run(AS_ROOT, "import rabbitmq --vhost shop", &definitions.to_string()).fails(1, &["1 of the items"]);
    // Applying an export must leave the dead-letter exchange alone.
    old.run(AS_ROOT, "apply -f -", &old.run(AS_ROOT, "export --namespace shop", "").ok()).ok();
    old.run(AS_ROOT, &format!("backup create {}", backup.display()), "").ok();
    old.cluster.stop().await.expect("it stops");

    let mut new = Gateway::start(dirs[1].path(), "").await;
    new.run(AS_ROOT, &format!("backup restore {}", backup.display()), "").ok();
    new.expect(AS_ROOT, "200 GET bindings/shop/e/x/q/q/~");
    new.expect(AS_ROOT, r#"200 POST exchanges/shop/x/publish {"payload":""}"#);
    wait_until(|| new.depth("shop/dead") == 1);
    new.cluster.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_certificate_names_the_caller_of_an_amqp_connection() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = |name: &str| dir.path().join(name);
    let shell = Shell { servers: "127.0.0.1:1".to_owned(), contexts: file("contexts.toml") };
    for what in ["ca", "node node --hosts localhost", "client app"] {
        shell.run(&format!("cert {what} --dir {}", dir.path().display())).ok();
    }
    let address = hold_free_port().expect("a port").local_addr().expect("its address");
    let mut options = options(dir.path(), &file("audit.log"));
    let [ca, certificate, key] = ["ca.pem", "node.pem", "node.key"].map(file);
    options.config += &format!("[tls]\nca = {ca:?}\ncertificate = {certificate:?}\nkey = {key:?}\n");
    options.config += &format!("[gateway.amqp]\nlisten = '{address}'\n");
    let mut cluster = LocalCluster::start(&options).await.expect("it starts");

    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(ca).expect("PEM")).expect("a CA");
    let chain = vec![CertificateDer::from_pem_file(file("app.pem")).expect("PEM")];
    let key = PrivateKeyDer::from_pem_file(file("app.key")).expect("PEM");
    #[expect(deprecated, reason = "the other provider is a large C library: see ADR 0013")]
    let builder = ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into());
    let builder = builder.with_safe_default_protocol_versions().expect("ring has them");
    let config = builder.with_root_certificates(roots).with_client_auth_cert(chain, key);
    let config = std::sync::Arc::new(config.expect("they fit"));
    let start_ok = b"\0\x0a\0\x0b\0\0\0\0\x08EXTERNAL\0\0\0\0\x05en_US".as_slice();
    let (tune_ok, open) = (b"\0\x0a\0\x1f\0\x01\0\0\x20\0\0\0", b"\0\x0a\0\x28\x01/\0\0");
    let frames = [start_ok, tune_ok, open]
        .map(|method| [&[1, 0, 0, 0, 0, 0, method.len() as u8], method, &[0xCE]].concat());
    wait_until(|| {
        let Ok(socket) = TcpStream::connect(address) else { return false };
        socket.set_read_timeout(Some(Duration::from_secs(60))).expect("it is open");
        let tls =
            ClientConnection::new(config.clone(), "localhost".try_into().expect("a name")).expect("TLS");
        let mut stream = StreamOwned::new(tls, socket);
        stream.write_all(&[b"AMQP\0\0\x09\x01".to_vec(), frames.concat()].concat()).expect("it reads");
        let answer: Vec<u8> = std::io::BufReader::new(stream).bytes().map_while(Result::ok).collect();
        let answer = String::from_utf8_lossy(&answer);
        // No rule names this caller. A node that has just started refuses all logins.
        let is_named = answer.contains("access to vhost '/' refused for user 'cert:phalanx:client:app'");
        assert!(is_named || !answer.contains("vhost"), "{answer}");
        is_named
    });
    cluster.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn searches_books_test_messages_and_ends_of_leases_keep_to_the_access_rules() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut gateway = Gateway::start(dir.path(), "").await;
    gateway.run(AS_ROOT, "access password user:ann", ANN).ok();
    gateway.expect(
        AS_ROOT,
        r#"201 PUT queues/%2F/pay
        201 PUT queues/%2F/hidden
        201 PUT exchanges/%2F/ann
        201 POST bindings/%2F/e/ann/q/pay {"routing_key":"pay"}"#,
    );
    let root = |line: &str| gateway.run(AS_ROOT, line, "").ok();
    let ann = |line: &str| gateway.run(AS_ANN, line, "");
    root("access allow user:ann observe pay");
    root("access allow user:ann send ann");
    root("send pay salary-4711");
    root("send hidden salary-4711");

    let (status, found) = ann("find --message 4711").status_and_output();
    assert!(status == 3 && !found.contains("salary") && !found.contains("hidden"), "{found}");
    let books = ann("books").ok();
    assert!(books.contains("pay") && !books.contains("hidden"), "{books}");
    ann("books hidden").fails(1, &["may not"]);
    ann("queue end-lease pay --all").fails(1, &["may not"]);
    ann("queue replace pay 1 other").fails(1, &["may not"]);
    let send = "object run amqp.exchange ann send body=test routing_key=pay --yes";
    assert_eq!(ann(send).status, 1, "the right on the exchange is none on the queue");

    root("access allow user:ann send,browse,manage pay");
    ann(send).ok();
    assert_eq!(root("queue peek pay").matches("test").count(), 1);
    assert!(ann("find --message 4711").ok().contains("salary"));
    ann("queue end-lease pay --all").ok();
    gateway.cluster.stop().await.expect("it stops");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn temporary_queues_and_their_bindings_add_no_lines_to_the_audit_log_after_the_first() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut gateway = Gateway::start(dir.path(), "").await;
    let lines = || -> Vec<Value> {
        let text = std::fs::read_to_string(dir.path().join("audit.log")).expect("an audit log");
        text.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
    };
    let use_queue = |name: &str, is_temporary: bool| {
        let script = format!(
            r#"201 PUT queues/%2F/{name} {{"durable":true,"auto_delete":{is_temporary}}}
            201 POST bindings/%2F/e/amq.direct/q/{name} {{"routing_key":"{name}"}}
            204 DELETE queues/%2F/{name}"#
        );
        gateway.expect(AS_ROOT, &script);
        let option = if is_temporary { "--expires 1m" } else { "--expires 2h" };
        for line in [
            format!("queue create {name} {option}"),
            format!("binding create news {name} --to {name}"),
            format!("binding delete news {name} --yes"),
            format!("queue delete {name} --yes"),
            format!("subscription create news {name} {option}"),
            format!("subscription delete news {name} --yes"),
        ] {
            gateway.run(AS_ROOT, &line, "").ok();
        }
    };
    gateway.run(AS_ROOT, "topic create news", "").ok();
    use_queue("first", true);
    let after_first = lines();
    let is_change = |line: &&Value| line["action"] == "change" && line["object"] != "news";
    assert_eq!(after_first.iter().find(is_change), None);
    assert!(after_first.iter().any(|line| line["action"] == "amqp/bind" && line["queue"] == "first"));
    (0..3).for_each(|number| use_queue(&format!("later-{number}"), true));
    assert_eq!(lines()[after_first.len()..], [] as [Value; 0]);
    use_queue("lasting", false);
    let lasting = lines().split_off(after_first.len());
    assert_eq!(lasting.iter().filter(is_change).count(), 6, "{lasting:#?}");
    assert!(lasting.iter().any(|line| line["action"] == "amqp/bind" && line["queue"] == "lasting"));
    gateway.cluster.stop().await.expect("it stops");
}
