//! Delivery to the HTTP endpoints that clients have named.
//!
//! Invariants: a request goes only to an [allowed host](AllowedHosts), so redirects are not followed and no
//! proxy is used. Open requests and their duration are limited, and the body of a response is never kept.

mod client;
mod hosts;
mod retry;
#[cfg(test)]
mod tests;

use std::error::Error;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use reqwest::Url;
use tokio::sync::Semaphore;

use client::{HttpClient, new_client, new_post, no_response};
pub use hosts::AllowedHosts;
pub use phalanx_client::gateways::secrets::{has_mask, mask_url};
pub use retry::{Growth, RetrySchedule};

/// Requests that one gateway has open, unless it sets another limit. Further ones wait.
pub const REQUESTS_MAX: usize = 256;
/// URL of an endpoint, bytes.
pub const URL_BYTES_MAX: usize = 2_048;

/// Makes the requests of one gateway.
#[derive(Debug)]
pub struct Pusher {
    hosts: AllowedHosts,
    /// The client for `http` URLs. It works on a system without certificates.
    plain_client: OnceLock<Result<HttpClient, PushError>>,
    tls_client: OnceLock<Result<HttpClient, PushError>>,
    requests: Semaphore,
}

/// A URL that may be called. A user and a password in it are sent as basic authentication.
#[derive(Clone)]
pub struct Endpoint(Url);

/// Why nothing was delivered. No text has the URL, which may hold a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PushError {
    /// The text is no URL of HTTP or HTTPS, or too long.
    InvalidUrl,
    /// The operator has not listed this host and port.
    HostNotAllowed(String),
    /// There was no response. The endpoint may have got the request.
    NoResponse(String),
    /// The response has another status than 2xx.
    Status(StatusCode),
}

impl Pusher {
    /// Calls these hosts, and no others.
    #[must_use]
    pub fn new(hosts: AllowedHosts) -> Self {
        Self {
            hosts,
            plain_client: OnceLock::new(),
            tls_client: OnceLock::new(),
            requests: Semaphore::new(REQUESTS_MAX),
        }
    }

    /// Replaces [`REQUESTS_MAX`], for relays, which share their requests out on their own.
    #[must_use]
    pub(crate) fn with_requests_max(self, requests_max: usize) -> Self {
        Self { requests: Semaphore::new(requests_max), ..self }
    }

    /// Checks a URL, without calling it.
    ///
    /// # Errors
    /// [`PushError::InvalidUrl`], [`PushError::HostNotAllowed`].
    pub fn endpoint(&self, text: &str) -> Result<Endpoint, PushError> {
        let url = (text.len() <= URL_BYTES_MAX).then(|| Url::parse(text).ok()).flatten();
        let url = url.filter(|url| matches!(url.scheme(), "http" | "https")).ok_or(PushError::InvalidUrl)?;
        if !self.hosts.allows(&url) {
            return Err(PushError::HostNotAllowed(Endpoint(url).host_and_port()));
        }
        Ok(Endpoint(url))
    }

    /// Makes one `POST`. The time limit begins when it is this request's turn.
    ///
    /// # Errors
    /// [`PushError::NoResponse`], [`PushError::Status`].
    pub async fn post(
        &self,
        endpoint: &Endpoint,
        headers: HeaderMap,
        body: Bytes,
        time_limit: Duration,
    ) -> Result<(), PushError> {
        let status = self.post_for_status(endpoint, headers, body.into(), time_limit, false).await?;
        if status.is_success() { Ok(()) } else { Err(PushError::Status(status)) }
    }

    /// Posts like [`Self::post`], for a protocol with its own rule for which statuses mean success. With
    /// `counts_processing`, a 102 is the result whatever follows it.
    ///
    /// # Errors
    /// [`PushError::NoResponse`].
    pub(crate) async fn post_for_status(
        &self,
        endpoint: &Endpoint,
        headers: HeaderMap,
        body: reqwest::Body,
        time_limit: Duration,
        counts_processing: bool,
    ) -> Result<StatusCode, PushError> {
        let is_tls = endpoint.0.scheme() == "https";
        let client = if is_tls { &self.tls_client } else { &self.plain_client };
        let client = client.get_or_init(|| new_client(is_tls)).as_ref().map_err(PushError::clone)?;
        let _permit = self.requests.acquire().await;
        let mut request = new_post(endpoint.0.clone(), headers, body)?;
        let is_processing = Arc::new(AtomicBool::new(false));
        if counts_processing {
            let is_processing = Arc::clone(&is_processing);
            hyper::ext::on_informational(&mut request, move |response| {
                is_processing.fetch_or(response.status() == StatusCode::PROCESSING, Ordering::SeqCst);
            });
        }
        // The request stays open after a 102, because many servers cancel a handler whose client has left.
        match tokio::time::timeout(time_limit, client.request(request)).await {
            _ if is_processing.load(Ordering::SeqCst) => Ok(StatusCode::PROCESSING),
            Ok(response) => Ok(response.map_err(no_response)?.status()),
            Err(_) => Err(PushError::NoResponse("operation timed out".to_owned())),
        }
    }
}

impl Endpoint {
    pub(crate) fn host_and_port(&self) -> String {
        let host = self.0.host_str().unwrap_or_default();
        format!("{host}:{}", self.0.port_or_known_default().unwrap_or_default())
    }
}

/// A URL as others may see it.
#[must_use]
pub fn without_password(text: &str) -> String {
    let Some(mut url) = Url::parse(text).ok().filter(|url| url.password().is_some()) else {
        return text.to_owned();
    };
    url.set_password(Some("****")).map_or_else(|()| String::new(), |()| url.into())
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Endpoint").field(&self.0.host_str()).finish()
    }
}

impl fmt::Display for PushError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::InvalidUrl => write!(f, "it is no HTTP or HTTPS URL of at most {URL_BYTES_MAX} bytes"),
            Self::HostNotAllowed(host) => write!(f, "{host} is not among the hosts that may be called"),
            Self::NoResponse(why) => write!(f, "the endpoint did not respond: {why}"),
            Self::Status(status) => write!(f, "the endpoint responded with {status}"),
        }
    }
}

impl Error for PushError {}
