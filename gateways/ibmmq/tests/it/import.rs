//! MQSC scripts become objects that work.

use std::time::Duration;

use phalanx_client::{Annotations, Declaration, Overflow, QueueSettings};
use phalanx_gateway_ibmmq::Definitions;

use crate::support::Fixture;

const SHOP: &str = include_str!("shop.mqsc");

#[tokio::test(start_paused = true)]
async fn a_dry_run_foretells_the_import_and_a_repetition_in_any_encoding_changes_nothing() {
    let fixture = Fixture::start().await;
    let foretold = fixture.import(SHOP.as_bytes(), true).await;
    assert_eq!(fixture.native.admin().list_queues().await.unwrap().len(), 1);
    let done = fixture.import(SHOP.as_bytes(), false).await;
    assert_eq!(format!("{foretold:?}"), format!("{done:?}"));
    assert_eq!((done.created.len(), done.omissions().len()), (7, 4), "{done:?}");
    let windows = format!("\u{feff}{}", SHOP.replace('\n', " \r\n"));
    let utf16 = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for file in [utf16, windows.into_bytes(), [b"* \xa9\n", SHOP.as_bytes()].concat()] {
        assert_eq!(fixture.import(&file, false).await.unchanged, done.created);
    }
}

#[tokio::test(start_paused = true)]
async fn attributes_become_settings_and_annotations() {
    let fixture = Fixture::start().await;
    fixture.import(SHOP.as_bytes(), false).await;
    for (name, backout_queue) in [("Orders", "RETURNS"), ("RETURNS", "SYSTEM.DEAD.LETTER.QUEUE")] {
        let queue = fixture.info(name).await.queue;
        assert_eq!(queue.settings.dead_letter.as_deref(), Some(backout_queue));
        assert_eq!(queue.settings.max_deliveries, Some(3));
        assert_eq!(queue.settings.length_max, Some(20_000));
        assert_eq!(queue.settings.body_bytes_max, Some(65_536));
        assert_eq!(queue.settings.ttl, Some(Duration::from_secs(600)));
        assert_eq!(queue.annotations["ibmmq.default-priority"], "4");
        assert_eq!(queue.annotations["ibmmq.description"], "The shop's orders; größe");
    }
}

#[tokio::test(start_paused = true)]
async fn a_backout_queue_that_is_defined_anew_gets_what_was_backed_out_meanwhile() {
    let fixture = Fixture::start().await;
    fixture.import(b"DEFINE QLOCAL(BACK)\nDEFINE QLOCAL(WORK) BOTHRESH(3) BOQNAME(BACK)\n", false).await;
    fixture.native.admin().delete_queue("BACK").await.unwrap();
    fixture.native.send("WORK", ["poison"]).await.unwrap();
    let receiver = fixture.native.receiver("WORK");
    receiver.receive(1, Duration::ZERO).await.unwrap().remove(0).reject().await.unwrap();
    tokio::time::sleep(Duration::from_secs(5)).await;
    fixture.import(b"DEFINE QLOCAL(BACK)\n", false).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(fixture.drain("BACK").await, ["poison"]);
}

#[tokio::test(start_paused = true)]
async fn a_destination_that_is_defined_anew_gets_what_was_published_meanwhile() {
    let fixture = Fixture::start().await;
    let whole = "def ql(q); def sub(s) topicstr('news') dest(q)";
    fixture.define(whole).await;
    for script in ["def ql(q)", whole] {
        assert_eq!(fixture.post("topic/news", &[], "deleted").await.status, 201);
        fixture.native.admin().delete_queue("Q").await.unwrap();
        assert_eq!(fixture.post("topic/news", &[], "meanwhile").await.status, 201);
        assert_eq!(fixture.import(script.as_bytes(), true).await.omissions(), [""; 0]);
        fixture.define(script).await;
        assert_eq!(fixture.post("topic/news", &[], "after").await.status, 201);
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(fixture.drain("Q").await, ["meanwhile", "after"]);
    }
}

#[tokio::test(start_paused = true)]
async fn aliases_and_subscriptions_carry_messages() {
    let fixture = Fixture::start().await;
    fixture.import(SHOP.as_bytes(), false).await;
    let matching = ["topic/shop/eu/de", "topic/shop%2Fus", "queue/TO.SHOP"];
    for object in [&matching[..], &["topic/other", "queue/FAILED"]].concat() {
        assert_eq!(fixture.post(object, &["ibm-mq-usr: amount;101;integer"], object).await.status, 201);
    }
    assert_eq!(fixture.post("topic/shop", &["ibm-mq-usr: amount;99;integer"], "small").await.status, 201);
    assert_eq!(fixture.drain("Orders").await, matching);
    assert_eq!(fixture.info("RETURNS").await.ready, 1);
    assert_eq!(fixture.drain("FAILED").await, ["queue/FAILED"]);
}

#[tokio::test(start_paused = true)]
async fn only_replace_and_alter_change_a_queue_and_both_keep_what_mqsc_cannot_say() {
    let fixture = Fixture::start().await;
    let own = QueueSettings { strict: true, length_max: Some(7), ..QueueSettings::default() };
    fixture.native.admin().create_queue("DEV.QUEUE.1", own).await.unwrap();
    let preset = Definitions::of_developer_image().import(&fixture.native, false).await.unwrap();
    assert_eq!((preset.created.len(), preset.omissions().len()), (4, 0));
    for (script, failed_count, depth) in [
        ("def ql(dev.queue.1)", 1, 7),
        ("alter ql(dev.queue.1) maxmsgl(9)", 0, 7),
        ("def ql(dev.queue.1) replace", 0, 5_000),
        ("alter ql(system.default.local.queue) maxdepth(8); def ql(dev.queue.1) replace", 0, 8),
    ] {
        assert_eq!(fixture.import(script.as_bytes(), false).await.failed.len(), failed_count, "{script}");
        let settings = fixture.info("DEV.QUEUE.1").await.queue.settings;
        assert_eq!((settings.length_max, settings.strict), (Some(depth), true), "{script}");
    }
}

#[tokio::test(start_paused = true)]
async fn whatever_is_left_out_is_named_with_its_line() {
    let fixture = Fixture::start().await;
    for (command, expected) in [
        ("def ql(a) trigger", "incomplete: line 2: QLOCAL(A): TRIGGER"),
        ("def ql(a) put(disabled)", "incomplete: line 2: QLOCAL(A): PUT(DISABLED)"),
        ("def ql(a) maxmsgl(104857600)", "incomplete: line 2: QLOCAL(A): MAXMSGL"),
        ("def ql(a) maxdepht(1)", "incomplete: line 2: QLOCAL(A): unknown attributes: MAXDEPHT"),
        ("def ql(a) boqname(b)", "incomplete: line 2: QLOCAL(A): BOQNAME(B)"),
        ("def qa(b) target(q); def ql(a) boqname(b)", "incomplete: line 2: QLOCAL(A): BOQNAME(B) is stored"),
        ("def qa(b) target(q); def sub(s) topicstr(a) dest(b)", "incomplete: line 2: SUB(S): DEST(B)"),
        ("def ql(a) maxdepth(5,000)", "not imported: line 2: QLOCAL(A): MAXDEPTH(5,000)"),
        ("def ql(a) like(b)", "not imported: line 2: QLOCAL(A): LIKE(B)"),
        ("def ql(a) usage(xmitq)", "not imported: line 2: QLOCAL(A): no channel"),
        ("def ql(${name})", "not imported: line 2: QLOCAL(${NAME})"),
        ("alter ql(a) maxdepth(1)", "not imported: line 2: QLOCAL(A): it is altered"),
        ("def qr(a) rname(b)", "not imported: line 2: QREMOTE(A)"),
        ("def qa(q) target(b)", "not imported: line 2: QALIAS(Q): a queue"),
        ("def sub(s) topicstr(a) dest(q) selector('a >')", "not imported: line 2: SUB(S): SELECTOR"),
        ("def chl(c) +\ndef ql(a)", "not imported: line 2: DEF is inside"),
        ("dis ql(c) +\ndef ql(a)", "not imported: line 2: DEF is inside"),
        ("maxdepth(1)", "not imported: line 2: MAXDEPTH is no command"),
        ("delete ql(q)", "skipped: 1 x DELETE"),
    ] {
        let omissions = fixture.import(format!("*\n{command}").as_bytes(), true).await.omissions();
        assert!(matches!(&omissions[..], [only] if only.starts_with(expected)), "{command}: {omissions:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_names_of_queues_that_are_left_out_are_reserved() {
    let fixture = Fixture::start().await;
    let script = b"def qr(a) rname(b); def qm(m); def ql(x) usage(xmitq); def ql(kept); def ql(q)";
    for (is_dry_run, expected) in [(true, ""), (false, include_str!("../golden/reserved.txt"))] {
        fixture.import(script, is_dry_run).await;
        let records = fixture.native.records().list("mq.reserved", "").await.unwrap();
        let lines = records
            .iter()
            .map(|one| format!("mq.reserved {} {}", one.key, String::from_utf8_lossy(&one.value)));
        assert_eq!(lines.collect::<Vec<_>>(), Vec::from_iter(expected.lines()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_queue_of_another_gateway_is_not_replaced_and_none_is_made_to_drop_messages() {
    let fixture = Fixture::start().await;
    let admin = fixture.native.admin();
    let other = admin.declaring(Declaration::new("other", "queue", []));
    other.create_queue("OTHER", QueueSettings::default()).await.unwrap();
    let dropping = QueueSettings { overflow: Overflow::DropOldest, ..QueueSettings::default() };
    admin.create_queue("DROPPING", dropping).await.unwrap();
    for (script, why) in [
        ("def ql(other) replace", "belongs to the gateway other"),
        ("alter ql(other) maxdepth(5)", "belongs to the gateway other"),
        ("def ql(dropping) replace", "would drop messages"),
    ] {
        let report = fixture.import(script.as_bytes(), false).await;
        assert!(report.failed[0].message.contains(why), "{report:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_replace_keeps_the_further_reasons_of_an_unchanged_backout_queue() {
    let fixture = Fixture::start().await;
    fixture.import(b"def ql(back); def ql(w) boqname(back)", false).await;
    let all_reasons = QueueSettings { dead_letter_on: Vec::new(), ..fixture.info("W").await.queue.settings };
    fixture.native.admin().update_queue("W", all_reasons.clone(), None).await.unwrap();
    fixture.import(b"def ql(w) boqname(back) maxdepth(9) replace", false).await;
    assert_eq!(fixture.info("W").await.queue.settings, QueueSettings { length_max: Some(9), ..all_reasons });
}

#[tokio::test(start_paused = true)]
async fn a_name_that_an_entity_has_in_another_spelling_stops_the_import_before_any_change() {
    let fixture = Fixture::start().await;
    let admin = fixture.native.admin();
    fixture.define("def ql(old); def qa(old.in) target(old)").await;
    for name in ["orders", "old", "old.in"] {
        let mark = Annotations::from([("servicebus.entity".to_owned(), "{}".into())]);
        admin.create_queue_with(name, QueueSettings::default(), mark).await.unwrap();
    }
    for taken in ["def ql(orders)", "def qa(orders) target(q)"] {
        for is_dry_run in [true, false] {
            let report = fixture.import(format!("def ql(first); {taken}").as_bytes(), is_dry_run).await;
            assert!(report.created.is_empty() && report.failed.len() == 1, "{report:?}");
            assert!(report.failed[0].message.contains("another spelling"), "{report:?}");
        }
    }
    assert!(admin.queue_info("FIRST").await.is_err());
    // These are halves of older pairs.
    fixture.define("def ql(old); def qa(old.in) target(old)").await;
}
