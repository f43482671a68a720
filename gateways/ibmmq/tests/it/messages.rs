//! Putting, browsing and getting.

use std::time::Duration;

use phalanx_client::{Message, Peek};
use tokio::time::{Instant, sleep};

use crate::support::{CSRF, Fixture, TEXT, failure, json};

#[tokio::test(start_paused = true)]
async fn a_message_comes_back_with_all_its_headers() {
    let fixture = Fixture::start().await;
    let headers = [
        "content-type: application/json;charset=utf-8",
        "ibm-mq-md-correlationid: it's 7",
        "ibm-mq-md-persistence: persistent",
        "ibm-mq-md-priority: 7",
        "ibm-mq-md-replyto: REPLIES@QM1",
        "ibm-mq-md-expiry: unlimited",
        r#"ibm-mq-usr: a;"ü,";string,b;-1;byte,d;0.1;double,f;0.1;float,i;3;integer,l;4;long,t;true;boolean"#,
    ];
    let id = fixture.put(&headers, "\"größe\"").await;
    for method in ["GET", "DELETE"] {
        let got = fixture.call(method, "Q/message?correlationId=it%27s%207").await;
        assert_eq!((got.body(), got.header("ibm-mq-md-messageid")), ("\"größe\"", Some(id.as_str())));
        assert!(headers.iter().all(|header| got.text.lines().any(|line| line == *header)), "{}", got.text);
    }
    assert_eq!(fixture.info("Q").await.acked_total, 1);
    assert_eq!(fixture.gateway.metric(r#"phalanx_ibmmq_requests_total{operation="get",status="200"}"#), 1);
}

#[tokio::test(start_paused = true)]
async fn older_versions_have_bare_hex_ids_and_no_properties() {
    let fixture = Fixture::start().await;
    let correlation_id = format!("{:0<48}", "6162");
    for version in ["v1", "v2"] {
        let id = fixture.put(&["ibm-mq-md-correlationId: ab", "ibm-mq-usr: a;1"], "x").await;
        let query = format!("messageId={}&correlationId={correlation_id}", id[3..].to_uppercase());
        let target = format!("DELETE /ibmmq/rest/{version}/messaging/qmgr/QM1/queue/Q/message?{query}");
        let got = fixture.gateway.http(&target, &[CSRF], "").await;
        assert_eq!(got.header("ibm-mq-md-messageid"), Some(&id[3..]));
        assert_eq!(got.header("ibm-mq-md-correlationid"), Some(correlation_id.as_str()));
        assert_eq!((got.header("ibm-mq-usr"), got.header("ibm-mq-md-priority")), (None, None));
    }
}

#[tokio::test(start_paused = true)]
async fn browsing_and_getting_go_by_priority_and_leave_out_what_has_expired() {
    let fixture = Fixture::start().await;
    fixture.define("alter ql(q) defprty(5)").await;
    fixture.put(&["ibm-mq-md-expiry: 1000"], "expired").await;
    fixture.put(&["ibm-mq-md-priority: 0"], "").await;
    let usual = fixture.put(&["ibm-mq-md-expiry: 99999999900"], "usual").await;
    let urgent = fixture.put(&["ibm-mq-md-priority: 9"], "urgent").await;
    sleep(Duration::from_secs(2)).await;
    let expected = [urgent, usual].map(|id| serde_json::json!({"messageId": id, "format": "MQSTR"}));
    assert_eq!(
        json(&fixture.call("GET", "Q/messagelist?limit=2").await)["messages"],
        serde_json::json!(expected)
    );
    assert_eq!(fixture.call("GET", &format!("Q/message?messageId=ID:{:048}", 0)).await.body(), "urgent");
    assert_eq!(fixture.drain("Q").await, ["urgent", "usual", ""]);
}

#[tokio::test(start_paused = true)]
async fn a_message_that_is_no_text_stays_untouched_and_those_behind_it_can_be_got_by_id() {
    let fixture = Fixture::start().await;
    fixture.define("alter ql(q) bothresh(1)").await;
    fixture.native.send("Q", [Message::new(&b"\xff"[..]), Message::new("text")]).await.unwrap();
    for method in ["GET", "DELETE", "DELETE"] {
        assert_eq!(failure(&fixture.call(method, "Q/message").await), (501, 0));
    }
    let list = json(&fixture.call("GET", "Q/messagelist").await);
    let by_id = format!("Q/message?messageId={}", list["messages"][1]["messageId"].as_str().unwrap());
    assert_eq!(fixture.call("DELETE", &by_id).await.body(), "text");
    let left = fixture.native.admin().peek("Q", Peek::default()).await.unwrap().messages;
    assert_eq!(left.iter().map(|one| one.attempts).collect::<Vec<_>>(), [0]);

    fixture.native.admin().delete_queue("Q").await.unwrap();
    fixture.define("def ql(q)").await;
    fixture.native.send("Q", ["of another queue"; 2]).await.unwrap();
    assert_eq!(fixture.call("DELETE", &by_id).await.status, 204);
}

#[tokio::test(start_paused = true)]
async fn a_bad_request_gets_its_status_and_reason_code_at_once() {
    let fixture = Fixture::start().await;
    fixture.define("alter ql(q) maxdepth(1) maxmsgl(4) noshare").await;
    let started = Instant::now();
    assert_eq!(failure(&fixture.post("queue/Q", &[], "12345").await), (413, 2030));
    fixture.put(&[], "kept").await;
    for (object, header, expected) in [
        ("queue/Q", "accept: */*", (503, 2053)),
        ("queue/Q@QM2", "accept: */*", (404, 2085)),
        ("queue/q", "accept: */*", (404, 2085)),
        ("queue/Q", "content-type: image/png", (415, 0)),
        ("queue/Q", "content-type: text/plain; charset=utf-16", (415, 0)),
        ("queue/Q", "ibm-mq-md-priority: 10", (400, 0)),
        ("queue/Q", "ibm-mq-md-expiry: soon", (400, 0)),
        ("queue/Q", "ibm-mq-md-persistence: yes", (400, 0)),
        ("queue/Q", "ibm-mq-md-correlationId: ID:12", (400, 0)),
        ("queue/Q", "ibm-mq-usr: a;b;integer", (400, 0)),
    ] {
        assert_eq!(failure(&fixture.post(object, &[header], "x").await), expected, "{header}");
    }
    for query in ["correlId=a", "correlationId=", "messageId=12", "wait=-1", "wait=1&wait=2"] {
        assert_eq!(fixture.call("DELETE", &format!("Q/message?{query}")).await.status, 400, "{query}");
    }
    assert_eq!(fixture.call("PUT", "Q/message").await.status, 405);
    assert_eq!(fixture.gateway.http("GET /ibmmq/rest/v3/admin/qmgr", &[CSRF], "").await.status, 404);
    let elsewhere = "GET /ibmmq/rest/v3/messaging/qmgr/QM2/queue/Q/message";
    assert_eq!(failure(&fixture.gateway.http(elsewhere, &[CSRF], "").await), (404, 2058));
    assert_eq!(started.elapsed().as_secs(), 0);
    assert_eq!(fixture.drain("Q").await, ["kept"]);
}

#[tokio::test(start_paused = true)]
async fn a_get_by_id_finds_a_message_inside_a_group() {
    let fixture = Fixture::start().await;
    let group = ["c0", "c1", "c2"].map(|id| Message::new(id).group("g").correlation_id(id));
    fixture.native.send("Q", group).await.unwrap();
    for (query, expected) in [("?correlationId=c1", "c1"), ("", "c0"), ("", "c2")] {
        assert_eq!(fixture.call("DELETE", &format!("Q/message{query}")).await.body(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_reply_address_is_a_uri_in_jms_and_has_its_queue_manager_in_rest() {
    let fixture = Fixture::start().await;
    fixture.put(&["ibm-mq-md-replyTo: R@other"], "a").await;
    let stored = fixture.native.admin().peek("Q", Peek::default()).await.unwrap().messages;
    assert_eq!(stored[0].message.reply_to, "R@other");
    let of_jms = Message { reply_to: "queue:///R?targetClient=1".into(), ..Message::new("b") };
    fixture.native.send("Q", [of_jms]).await.unwrap();
    for expected in ["R@other", "R@QM1"] {
        assert_eq!(fixture.call("DELETE", "Q/message").await.header("ibm-mq-md-replyto"), Some(expected));
    }
}

#[tokio::test(start_paused = true)]
async fn messages_without_a_priority_interleave_whatever_the_default_and_a_fifo_queue_ignores_priorities() {
    let fixture = Fixture::start().await;
    fixture.define("def ql(plain); def ql(five) defprty(5); def ql(fifo) msgdlvsq(fifo)").await;
    for (queue, expected) in [
        ("PLAIN", ["9", "3", "native", "v3", "v1", "last"]),
        ("FIVE", ["9", "native", "v3", "v1", "last", "3"]),
        ("FIFO", ["native", "3", "v3", "v1", "9", "last"]),
    ] {
        let object = format!("queue/{queue}");
        fixture.native.send(queue, ["native"]).await.unwrap();
        fixture.post(&object, &["ibm-mq-md-priority: 3"], "3").await;
        fixture.post(&object, &[], "v3").await;
        let target = format!("POST /ibmmq/rest/v1/messaging/qmgr/QM1/{object}/message");
        assert_eq!(fixture.gateway.http(&target, &[CSRF, TEXT], "v1").await.status, 201);
        fixture.post(&object, &["ibm-mq-md-priority: 9"], "9").await;
        fixture.native.send(queue, ["last"]).await.unwrap();
        assert_eq!(fixture.drain(queue).await, expected, "{queue}");
    }
    let omissions = fixture.import(b"alter ql(plain) msgdlvsq(fifo)", false).await.omissions();
    assert!(matches!(&omissions[..], [only] if only.contains("MSGDLVSQ(FIFO) is left out")), "{omissions:?}");
}
