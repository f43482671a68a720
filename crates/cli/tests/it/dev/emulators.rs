//! What set-ups expect around the emulators' APIs: health paths, an init hook, and short passwords.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;

use rustix::process::{Signal, kill_process};
use serde_json::{Value, json};
use tempfile::tempdir;

use super::{Dev, is_empty, read_output, refusal, spawn, text, wait_until};

/// `guest:guest`.
const LOGIN: &str = "Authorization: Basic Z3Vlc3Q6Z3Vlc3Q=\r\n";

/// Sends a request such as `GET /path`, and returns the status and the body of the response.
fn http(address: &str, request: &str, headers: &str, body: &str) -> (u16, String) {
    let mut socket = TcpStream::connect(address).expect("it listens");
    let length = body.len();
    let request =
        format!("{request} HTTP/1.0\r\nHost: localhost\r\n{headers}Content-Length: {length}\r\n\r\n{body}");
    socket.write_all(request.as_bytes()).expect("it reads");
    let mut response = String::new();
    socket.read_to_string(&mut response).expect("it responds");
    let (head, body) = response.split_once("\r\n\r\n").expect("a response of HTTP");
    (head[9..12].parse().expect("a status"), body.to_owned())
}

fn gateway<'a>(dev: &'a Dev, name: &str) -> &'a str {
    text(&dev.announced["gateways"][name])
}

/// Starts `dev` with an init command that writes its variables to `variables`, and then waits for `go`.
fn spawn_with_waiting_init(dir: &Path) -> (std::process::Child, String) {
    let script = "(env; echo PID=$$) >part; mv part variables; until [ -e go ]; do sleep 0.01; done";
    fs::write(dir.join("init.sh"), script).expect("a file");
    // The options are split at spaces.
    let process = spawn(dir, "--nodes 1 --env --init sh<init.sh");
    wait_until("the command runs", || dir.join("variables").exists());
    (process, fs::read_to_string(dir.join("variables")).expect("a file"))
}

fn after<'a>(variables: &'a str, prefix: &str) -> &'a str {
    let rest = variables.lines().find_map(|line| line.strip_prefix(prefix)).expect("the variable is set");
    rest.split(';').next().unwrap_or(rest)
}

#[test]
fn health_paths_pass_only_after_the_init_commands() {
    let dir = tempdir().unwrap();
    let (mut process, variables) = spawn_with_waiting_init(dir.path());
    let sqs = after(&variables, "AWS_ENDPOINT_URL=http://");
    let servicebus = after(&variables, "SERVICEBUS_CONNECTION_STRING=Endpoint=sb://");
    let checks = [
        (sqs, "GET /_localstack/health", r#""sqs": "running""#),
        (sqs, "GET /health", r#""initScripts": "initialized""#),
        (sqs, "GET /_localstack/init", r#""READY": true"#),
        (sqs, "GET /_localstack/init/ready", r#""completed": true,"#),
        (servicebus, "GET /health", r#""status":"healthy""#),
    ];
    for (address, request, expected) in checks {
        let (status, body) = http(address, request, "", "");
        assert!(status == 503 && !body.contains(expected), "{request}: {status} {body}");
    }
    assert_eq!(http(sqs, "GET /?Action=CreateQueue&QueueName=jobs", "", "").0, 200);
    assert_eq!(http(sqs, "GET /_localstack/health", "phalanx-init: 1\r\n", "").0, 200);

    fs::write(dir.path().join("go"), "").unwrap();
    assert!(read_output(&mut process).starts_with("export "));
    for (address, request, expected) in checks {
        let (status, body) = http(address, request, "", "");
        assert!(status == 200 && body.contains(expected), "{request}: {status} {body}");
        serde_json::from_str::<Value>(&body).unwrap();
    }
    assert!(process.wait().unwrap().success());
}

#[test]
fn health_paths_fail_without_a_quorum() {
    let dir = tempdir().unwrap();
    let dev = Dev::start(dir.path(), "--nodes 3");
    let sqs = || http(gateway(&dev, "sqs"), "GET /_localstack/health", "", "");
    let servicebus = || http(gateway(&dev, "servicebus-admin"), "GET /health", "", "");
    wait_until("both pass", || sqs().0 == 200 && servicebus().0 == 200);

    for node in [1, 2] {
        kill_process(dev.node_pid(node), Signal::KILL).unwrap();
    }
    wait_until("SQS reports it", || matches!(sqs(), (503, body) if body.contains(r#""sqs": "error""#)));
    wait_until("Service Bus reports it", || servicebus().0 == 503);
}

#[test]
fn a_health_path_hides_no_queue_of_that_name() {
    let dir = tempdir().unwrap();
    let dev = Dev::start(dir.path(), "--nodes 1");
    assert_eq!(http(gateway(&dev, "servicebus-admin"), "GET /health", "", "").0, 200);
    assert_eq!(http(gateway(&dev, "servicebus-admin"), "GET /health?api-version=2021-05", "", "").0, 404);
    assert_eq!(http(gateway(&dev, "sqs"), "GET /health?Action=ReceiveMessage", "", "").0, 400);
}

#[test]
fn a_failed_init_command_fails_the_start_and_keeps_standard_output_empty() {
    let dir = tempdir().unwrap();
    let failed = refusal(dir.path(), "--nodes 1 --init pwd --init false --init :>later");
    assert!(failed.status == 1 && failed.err().contains("\"false\" failed"), "{}", failed.err());
    assert!(is_empty(dir.path()));
}

#[test]
#[cfg(target_os = "linux")]
fn stopping_ends_an_init_command_that_still_runs() {
    let dir = tempdir().unwrap();
    let (mut process, variables) = spawn_with_waiting_init(dir.path());
    assert!(process.wait().unwrap().success());
    let stat = format!("/proc/{}/stat", after(&variables, "PID="));
    // An orphan stays a zombie in a container without an init process.
    wait_until("it has ended", || !fs::read_to_string(&stat).is_ok_and(|stat| !stat.contains(") Z ")));
}

#[test]
fn messages_are_listed_without_being_received() {
    let dir = tempdir().unwrap();
    let dev = Dev::start(dir.path(), "--nodes 1");
    let get = |path: &str, headers| http(gateway(&dev, "sqs"), &format!("GET {path}"), headers, "");
    let list = |options: &str| {
        let path = format!("/_aws/sqs/messages?QueueUrl=http://localhost/000000000000/jobs{options}");
        let body: Value = serde_json::from_str(&get(&path, "Accept: application/json\r\n").1).unwrap();
        body["ReceiveMessageResponse"]["ReceiveMessageResult"].clone()
    };
    get("/?Action=CreateQueue&QueueName=jobs", "");
    assert_eq!(list(""), Value::Null);
    for parameters in ["first", "second", "later&DelaySeconds=900"] {
        get(&format!("/jobs?Action=SendMessage&MessageBody={parameters}"), "");
    }
    let first = list("")["Message"][0].clone();
    assert_eq!(first["Body"], "first");

    let (_, received) = get("/jobs?Action=ReceiveMessage&AttributeName=All&VisibilityTimeout=900", "");
    assert!(received.contains(text(&first["MessageId"])), "{received}");
    assert!(received.contains("ApproximateReceiveCount</Name><Value>1<"), "{received}");
    assert_eq!(list("")["Message"]["Body"], "second");
    assert_eq!(list("&ShowInvisible=true")["Message"][0]["Body"], "first");
    assert_eq!(list("&ShowDelayed=true")["Message"][1]["Body"], "later");
    assert!(get("/_aws/sqs/messages/us-east-1/000000000000/jobs", "").1.contains("<Body>second</Body>"));
    assert!(get("/_aws/sqs/messages?QueueUrl=missing", "").1.contains("NonExistentQueue"));
}

#[test]
fn a_message_that_was_made_visible_again_is_listed() {
    let dir = tempdir().unwrap();
    let dev = Dev::start(dir.path(), "--nodes 1");
    let get = |path: &str| http(gateway(&dev, "sqs"), &format!("GET {path}"), "", "").1;
    get("/?Action=CreateQueue&QueueName=jobs");
    get("/jobs?Action=SendMessage&MessageBody=returned");
    get("/jobs?Action=SendMessage&MessageBody=waiting");
    let received = get("/jobs?Action=ReceiveMessage&VisibilityTimeout=900");
    let (handle, _) = received.split_once("<ReceiptHandle>").unwrap().1.split_once('<').unwrap();
    let handle = handle.replace('+', "%2B");
    get(&format!("/jobs?Action=ChangeMessageVisibility&VisibilityTimeout=0&ReceiptHandle={handle}"));
    let listed = get("/_aws/sqs/messages/us-east-1/000000000000/jobs");
    assert!(listed.contains("<Body>returned</Body>"), "{listed}");
}

#[test]
fn another_aws_service_is_told_in_its_own_format_what_is_served() {
    let dir = tempdir().unwrap();
    let dev = Dev::start(dir.path(), "--nodes 1");
    for (service, request, target, beginning) in [
        ("s3", "PUT /bucket", "", "<Error><Code>NotImplemented"),
        ("iam", "GET /?Action=ListUsers", "", "<ErrorResponse><Error><Code>NotImplemented"),
        ("dynamodb", "POST /", "X-Amz-Target: DynamoDB_20120810.ListTables\r\n", "{"),
        ("lambda", "GET /2015-03-31/functions", "", "{"),
    ] {
        let headers = format!(
            "{target}X-Amz-Date: 20260101T000000Z\r\nAuthorization: AWS4-HMAC-SHA256 \
             Credential=test/20260101/us-east-1/{service}/aws4_request, SignedHeaders=host, Signature=00\r\n"
        );
        let (status, body) = http(gateway(&dev, "sqs"), request, &headers, "");
        assert_eq!(status, 501, "{body}");
        assert!(body.starts_with(beginning), "{body}");
        assert!(body.contains(&format!("only SQS and SNS, not {service}")), "{body}");
    }
}

#[test]
fn rabbitmq_users_may_have_short_passwords() {
    let dir = tempdir().unwrap();
    let users = json!({ "users": [{ "name": "admin", "password": "admin", "tags": ["administrator"] }] });
    fs::write(dir.path().join("rabbit.json"), users.to_string()).unwrap();
    let dev = Dev::start(dir.path(), "--nodes 1 --rabbitmq-definitions rabbit.json");
    let call = |request, body: &str| http(gateway(&dev, "amqp-management"), request, LOGIN, body).0;
    assert_eq!(call("GET /api/users/admin", ""), 200);
    assert_eq!(call("PUT /api/users/app", r#"{"password": "app", "tags": ""}"#), 201);
    assert_eq!(call("PUT /api/users/app", r#"{"password": "new", "tags": ""}"#), 204);
    assert_eq!(call("POST /api/definitions", &users.to_string()), 204);
}
