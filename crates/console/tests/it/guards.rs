//! Other sites, and proxies with a prefix.

use http::{Method, StatusCode};
use phalanx_client::QueueSettings;
use phalanx_console::{Console, ConsoleOptions, SignIn};
use phalanx_gateway::OpenDirectory;
use phalanx_gateway_testkit::{GatewayHandle, start_node};

use crate::visitor::{HOST, SAME_ORIGIN, Visitor};

#[tokio::test]
async fn a_form_of_another_site_changes_nothing() {
    let visitor = Visitor::start().await;
    let create = async |name: &str, headers: &[(&str, &str)]| {
        let headers = [&[HOST], headers].concat();
        visitor.request(Method::POST, "/create-queue", &headers, &format!("new-name={name}")).await.status
    };
    let foreign: [&[(&str, &str)]; 7] = [
        &[],
        &[("origin", "null")],
        &[("origin", "https://example.org")],
        &[("origin", "http://localhost:8000")],
        &[("sec-fetch-site", "same-site"), ("origin", "http://localhost:8000")],
        &[("sec-fetch-site", "cross-site"), ("origin", "http://localhost:7720")],
        &[("sec-fetch-site", "none")],
    ];
    for headers in foreign {
        assert_eq!(create("foreign", headers).await, StatusCode::FORBIDDEN, "{headers:?}");
    }
    visitor.get("create-queue?new-name=by-a-link").await;
    assert_eq!(create("own", &[SAME_ORIGIN]).await, StatusCode::SEE_OTHER);
    assert_eq!(
        create("own-old-browser", &[("origin", "http://localhost:7720")]).await,
        StatusCode::SEE_OTHER
    );
    let queues = visitor.client.admin().list_queues().await.unwrap();
    assert_eq!(queues.iter().map(|queue| &*queue.name).collect::<Vec<_>>(), ["own", "own-old-browser"]);
}

#[tokio::test]
async fn a_console_without_sign_in_answers_only_at_loopback_names() {
    let visitor = Visitor::start().await;
    let status =
        async |headers: &[(&str, &str)]| visitor.request(Method::GET, "/overview", headers, "").await.status;
    for host in ["localhost", "LOCALHOST:1", "127.0.0.1:7720", "127.8.8.8", "[::1]:7720"] {
        assert_eq!(status(&[("host", host)]).await, StatusCode::OK, "{host}");
    }
    for host in ["", "rebound.example.org:7720", "localhost.example.org", "127.0.0.1.example.org", "10.0.0.1"]
    {
        assert_eq!(status(&[("host", host)]).await, StatusCode::FORBIDDEN, "{host}");
    }
    assert_eq!(status(&[HOST, ("x-forwarded-for", "203.0.113.7")]).await, StatusCode::FORBIDDEN);
}

#[tokio::test]
async fn the_listener_refuses_foreign_forms_and_hosts() {
    let (_broker, client) = start_node().await;
    let (listener, parts) = GatewayHandle::new(&client, OpenDirectory);
    let console = Console::new(ConsoleOptions::default(), SignIn::Open(client), parts.shutdown);
    tokio::spawn(console.serve(parts.incoming));
    for (headers, status) in [
        (["host: localhost:7720", "origin: http://localhost:8000"], 403),
        (["host: rebound.example:7720", "origin: http://rebound.example:7720"], 403),
        (["host: localhost:7720", "origin: http://localhost:7720"], 303),
    ] {
        let response = listener.http("POST /create-queue", &headers, "new-name=q").await;
        assert_eq!(response.status, status, "{headers:?}");
        assert!(response.text.contains("content-security-policy"), "{response:?}");
    }
}

#[tokio::test]
async fn every_prefix_gets_the_same_page_with_only_relative_addresses() {
    let visitor = Visitor::start().await;
    visitor.queue("a/b", QueueSettings::default(), []).await;
    for prefix in ["/", "/console/", "/a/b%2Fc/queues/"] {
        let get =
            async |page: &str| visitor.request(Method::GET, &format!("{prefix}{page}"), &[HOST], "").await;
        assert_eq!(get("").await.header("location"), "overview?ns=default");
        let page = get("queue?name=a%2Fb").await;
        page.assert_says(StatusCode::OK, "a/b");
        for address in page.find(r#"(?:href|src|action|data-refresh)="([^"]*)""#) {
            assert!(!address.contains(['/', ':']), "{address}");
        }
        for asset in page.find(r#"(?:src|stylesheet" href)="([^"]*)""#) {
            assert!(get(&asset).await.header("cache-control").contains("immutable"), "{asset}");
        }
    }
}

#[tokio::test]
async fn every_answer_forbids_foreign_and_inline_content() {
    let visitor = Visitor::start().await;
    for answer in [
        visitor.get("overview").await,
        visitor.get("nothing").await,
        visitor.request(Method::PUT, "/", &[HOST], "").await,
    ] {
        assert!(
            answer.header("content-security-policy").starts_with("default-src 'none'; script-src 'self';")
        );
        assert_eq!(
            [answer.header("x-content-type-options"), answer.header("cache-control")],
            ["nosniff", "no-store"]
        );
    }
}
