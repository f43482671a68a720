//! The HTTP client for push deliveries. It uses hyper directly, because reqwest does not expose informational
//! (1xx) responses.

use std::error::Error;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::header::{ACCEPT, AUTHORIZATION};
use http::{HeaderMap, HeaderValue, Request};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use percent_encoding::percent_decode_str;
use reqwest::{Body, Url};
use rustls::{ClientConfig, RootCertStore};
use rustls_platform_verifier::BuilderVerifierExt as _;

use super::PushError;

/// Idle connections that are kept for each host.
const IDLE_CONNECTIONS_MAX: usize = 64;
/// How long they are kept. Many servers close theirs after 5 s, which would fail a request on its way.
const IDLE_MAX: Duration = Duration::from_secs(3);
/// A response may take ten minutes, after which a NAT would have forgotten a silent connection.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
const KEEPALIVE_RETRIES: u32 = 3;

pub(super) type HttpClient = Client<HttpsConnector<HttpConnector>, Body>;

pub(super) fn new_client(is_tls: bool) -> Result<HttpClient, PushError> {
    #[expect(deprecated, reason = "the other provider is a large C library: see ADR 0013")]
    let provider = rustls::crypto::ring::default_provider();
    let builder = ClientConfig::builder_with_provider(provider.into());
    let builder = builder.with_safe_default_protocol_versions().map_err(no_response)?;
    let verifying = if is_tls {
        builder.with_platform_verifier().map_err(no_response)?
    } else {
        builder.with_root_certificates(RootCertStore::empty())
    };
    let mut tls = verifying.with_no_client_auth();
    tls.alpn_protocols = vec![b"http/1.1".to_vec()];
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    tcp.set_keepalive(Some(KEEPALIVE_INTERVAL));
    tcp.set_keepalive_interval(Some(KEEPALIVE_INTERVAL));
    tcp.set_keepalive_retries(Some(KEEPALIVE_RETRIES));
    Ok(Client::builder(TokioExecutor::new())
        .pool_timer(TokioTimer::new())
        .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
        .pool_idle_timeout(IDLE_MAX)
        .build(HttpsConnector::from((tcp, tls))))
}

/// The user and the password of the URL become basic authentication, unless `headers` have another one.
pub(super) fn new_post(mut url: Url, mut headers: HeaderMap, body: Body) -> Result<Request<Body>, PushError> {
    if !url.username().is_empty() || url.password().is_some() {
        let login = format!("{}:{}", url.username(), url.password().unwrap_or_default());
        let login = STANDARD.encode(percent_decode_str(&login).collect::<Vec<u8>>());
        let mut value = HeaderValue::from_str(&format!("Basic {login}")).map_err(no_response)?;
        value.set_sensitive(true);
        headers.entry(AUTHORIZATION).or_insert(value);
        url.set_password(None).and(url.set_username("")).expect("an HTTP URL has a host");
    }
    headers.entry(ACCEPT).or_insert(HeaderValue::from_static("*/*"));
    let mut request = Request::post(url.as_str()).body(body).map_err(no_response)?;
    *request.headers_mut() = headers;
    Ok(request)
}

pub(super) fn no_response(error: impl Error) -> PushError {
    let mut cause: &dyn Error = &error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    PushError::NoResponse(cause.to_string())
}
