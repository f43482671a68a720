//! Keys, passwords and sessions.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use http::{Method, StatusCode};
use parking_lot::Mutex;
use phalanx_console::SignIn;
use phalanx_gateway::{AccessKey, Caller, Callers, Directory, Features, LoginError};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::visitor::{HOST, SAME_ORIGIN, Visitor};

/// Knows one user, ann, with the password `first`, and takes one token.
#[derive(Clone, Default)]
struct OneUser {
    password_changed: CancellationToken,
    signing_key_removed: CancellationToken,
}

impl Directory for OneUser {
    fn access_key(&self, _: &str) -> Option<AccessKey> {
        None
    }

    fn is_proof_required(&self) -> bool {
        true
    }

    fn log_in<'a>(&'a self, user: &'a str, secret: &'a str) -> BoxFuture<'a, Result<Caller, LoginError>> {
        let caller = match (user, secret) {
            ("ann", "first") => {
                let mut ann = Caller::proven("user:ann", None);
                ann.revoked = self.password_changed.clone();
                Some(ann)
            }
            (_, "signed") if !self.signing_key_removed.is_cancelled() => {
                Some(Caller::proven("token:job", Some(Instant::now() + Duration::from_secs(3_600))))
            }
            _ => None,
        };
        Box::pin(std::future::ready(caller.ok_or(LoginError::Refused("the password is wrong".to_owned()))))
    }
}

const ANN: [(&str, &str); 2] = [("user", " user:ann "), ("password", "first")];

async fn with_ann() -> (Visitor, OneUser) {
    let directory = OneUser::default();
    (
        Visitor::with(|client| SignIn::Accounts(Callers::new(client, directory.clone(), Features::newest())))
            .await,
        directory,
    )
}

#[tokio::test]
async fn a_key_works_once_and_is_then_replaced() {
    let keys = Arc::new(Mutex::new(Vec::new()));
    let announced = Arc::clone(&keys);
    let announce = Box::new(move |key: &str| announced.lock().push(format!("sign-in?key={key}")));
    let visitor = Visitor::with(|client| SignIn::OneTimeKey(client, announce)).await;
    let key = |index: usize| keys.lock()[index].clone();
    for closed in ["overview", "sign-in", "sign-in?key=", "sign-in?key=wrong"] {
        assert_eq!(visitor.get(closed).await.status, StatusCode::UNAUTHORIZED, "{closed}");
    }
    visitor.get(&key(0)).await.assert_says(StatusCode::OK, "Queues to look at first");
    visitor.cookie.lock().clear();
    visitor.get(&key(0)).await.assert_says(StatusCode::UNAUTHORIZED, "used already");
    assert_eq!(visitor.get(&key(1)).await.status, StatusCode::OK);
}

#[tokio::test]
async fn a_link_leads_through_the_sign_in_to_its_page_and_never_to_another_site() {
    let (visitor, _) = with_ann().await;
    let action = visitor.get("queues?q=a%26b").await.find(r#"action="(sign-in[^"]*)""#).remove(0);
    visitor
        .post(&action, &[("user", "ann"), ("password", "wrong")])
        .await
        .assert_says(StatusCode::UNAUTHORIZED, "is wrong, or the password was imported from RabbitMQ");
    let signed_in = visitor.post(&action, &ANN).await;
    signed_in.assert_says(StatusCode::OK, "user:ann");
    assert!(signed_in.html().contains(r#"name="q" value="a&amp;b""#));
    for next in ["//example.org", "https://example.org", "%5C%5Cexample.org", "javascript:alert(1)"] {
        let path = format!("/sign-in?next={next}");
        let answer =
            visitor.request(Method::POST, &path, &[HOST, SAME_ORIGIN], "user=ann&password=first").await;
        assert_eq!(answer.header("location"), "overview", "{next}");
    }
}

#[tokio::test]
async fn the_cookie_is_hidden_from_scripts_and_is_worth_nothing_after_signing_out() {
    let (visitor, _) = with_ann().await;
    let headers = [("host", "queues.example.org"), ("origin", "https://queues.example.org")];
    let answer = visitor.request(Method::POST, "/sign-in", &headers, "user=ann&password=first").await;
    assert!(answer.header("set-cookie").ends_with("; HttpOnly; SameSite=Lax; Secure"));
    let cookie = visitor.cookie.lock().clone();
    assert_eq!(visitor.get("overview").await.status, StatusCode::OK);
    visitor.post("sign-out", &[]).await;
    *visitor.cookie.lock() = cookie;
    visitor
        .post("create-queue", &[("new-name", "late")])
        .await
        .assert_says(StatusCode::UNAUTHORIZED, "nothing was changed");
    assert_eq!(visitor.client.admin().list_queues().await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn a_session_ends_as_soon_as_its_password_is_changed() {
    let (visitor, directory) = with_ann().await;
    visitor.post("sign-in", &ANN).await;
    tokio::time::sleep(Duration::from_secs(61)).await;
    assert_eq!(visitor.get("jobs").await.status, StatusCode::OK);
    directory.password_changed.cancel();
    assert_eq!(visitor.get("jobs").await.status, StatusCode::UNAUTHORIZED);
}

#[tokio::test(start_paused = true)]
async fn a_session_ends_within_a_minute_when_its_token_is_no_longer_taken() {
    let (visitor, directory) = with_ann().await;
    visitor.post("sign-in", &[("token", "signed")]).await;
    tokio::time::sleep(Duration::from_secs(61)).await;
    assert_eq!(visitor.get("jobs").await.status, StatusCode::OK);
    directory.signing_key_removed.cancel();
    tokio::time::sleep(Duration::from_secs(61)).await;
    assert_eq!(visitor.get("jobs").await.status, StatusCode::UNAUTHORIZED);
}
