//! The flows against a small issuer. `keycloak/test_login.py` has a real one.
#![allow(clippy::unwrap_used)]

mod issuer;

use issuer::{LoginIssuer, claims_of};
use phalanx_oidc::login::{FlowError, LoginClient, LoginTokens};
use serde_json::json;

const REDIRECT_URI: &str = "http://localhost:1";

fn client(issuer: &LoginIssuer) -> LoginClient {
    LoginClient::new(&issuer.url, None, "cli", &[]).unwrap()
}

/// `prefix` is put before the query that the browser comes back with.
async fn log_in(issuer: &LoginIssuer, prefix: &str) -> Result<Vec<LoginTokens>, FlowError> {
    let client = client(issuer);
    let (address, pending) = client.begin(REDIRECT_URI).await?;
    assert!(address.contains("scope=openid+groups+offline_access"), "{address}");
    let (redirect_uri, query) = issuer.authorize(&address);
    assert_eq!(redirect_uri, REDIRECT_URI);
    client.finish(&pending, &format!("{prefix}{query}")).await
}

#[tokio::test]
async fn a_response_that_is_not_for_this_login_is_refused() {
    let issuer = LoginIssuer::start();
    for prefix in ["state=other&", "iss=other&", "error=access_denied&"] {
        assert!(matches!(log_in(&issuer, prefix).await, Err(FlowError::Refused(_))), "{prefix}");
    }
    for claims in [
        json!({ "nonce": "other" }),
        json!({ "nonce": null }),
        json!({ "aud": "other" }),
        json!({ "azp": "other" }),
        json!({ "iss": "https://other.invalid" }),
        json!({ "exp": 1 }),
    ] {
        issuer.state.lock().claims = claims.clone();
        assert!(matches!(log_in(&issuer, "").await, Err(FlowError::Refused(_))), "{claims}");
    }
    issuer.state.lock().claims = json!({ "aud": ["cli", "phalanx"], "azp": "cli" });
    assert_eq!(log_in(&issuer, "").await.unwrap().len(), 2);
    issuer.state.lock().signs_with_unknown_key = true;
    assert!(matches!(log_in(&issuer, "").await, Err(FlowError::Refused(_))));
}

#[tokio::test]
async fn the_id_token_stands_in_for_an_access_token_of_another_service() {
    let issuer = LoginIssuer::start();
    for (claims, audience) in [
        (json!({}), "phalanx"),
        (json!({ "aud": "account" }), "cli"),
        (json!({ "iss": "https://graph.invalid" }), "cli"),
    ] {
        issuer.state.lock().access_claims = claims;
        let mut tokens = log_in(&issuer, "").await.unwrap().remove(0);
        client(&issuer).refresh(&mut tokens).await.unwrap();
        assert_eq!(claims_of(&tokens.token)["aud"], audience);
    }
}

#[tokio::test]
async fn only_a_refusal_ends_a_login_before_its_token_expires() {
    let issuer = LoginIssuer::start();
    let client = client(&issuer);
    let show = |_: &str, code: &str| assert_eq!(code, "ABCD");
    let mut tokens = client.log_in_on_other_device(&show).await.unwrap().remove(0);
    issuer.state.lock().is_down = true;
    assert!(matches!(client.refresh(&mut tokens).await, Err(FlowError::Unavailable(_))));
    assert!(!tokens.is_expired());
    assert!(matches!(log_in(&issuer, "").await, Err(FlowError::Unavailable(_))));

    issuer.state.lock().is_down = false;
    client.refresh(&mut tokens).await.unwrap();
    client.refresh(&mut tokens).await.unwrap();
    client.revoke(&tokens).await.unwrap();
    assert!(matches!(client.refresh(&mut tokens).await, Err(FlowError::Refused(_))));
    assert!(tokens.is_expired() && !tokens.is_renewable());
}
