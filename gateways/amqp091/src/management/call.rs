//! A request whose caller has logged in.

use std::collections::HashMap;
use std::net::Ipv4Addr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::header::{AUTHORIZATION, HOST, ORIGIN};
use http::{Request, StatusCode};
use phalanx_client::{AccessAction, Admin};
use phalanx_gateway::{Caller, Credentials, LoginError, LoginOrigin, Resource};

use super::ManagementApi;
use super::fields::{Fields, count_values};
use super::rates::Rates;
use super::reply::{ApiError, Result};
use crate::AmqpGateway;
use crate::topology::Session;

/// JSON values in the body of an ordinary request.
const JSON_VALUES_MAX: usize = 10_000;

pub(super) struct Call<'a> {
    pub(super) gateway: &'a AmqpGateway,
    pub(super) rates: &'a Rates,
    pub(super) caller: Caller,
    /// `HEAD` is answered like `GET`.
    pub(super) method: &'a str,
    pub(super) request: &'a Request<Bytes>,
    query: HashMap<String, String>,
}

impl<'a> Call<'a> {
    pub(super) async fn log_in(api: &'a ManagementApi, request: &'a Request<Bytes>) -> Result<Self> {
        // A browser that remembers the password would also send it with a form of any web site.
        if request.headers().contains_key(ORIGIN) && !request.method().is_safe() {
            return Err(ApiError::bad_request(
                "web pages may not change anything: the request has an Origin",
            ));
        }
        if is_rebound(&api.gateway, request) {
            return Err(ApiError::bad_request(
                "without access rules, address this listener as localhost or by IP",
            ));
        }
        let refused = || ApiError::new(StatusCode::UNAUTHORIZED, "Login failed");
        let callers = api.gateway.callers();
        let origin = LoginOrigin::of_request("amqp-management", request.extensions());
        let Some((user, password)) = credentials(request) else {
            callers.record_failed_login(None, origin);
            return Err(refused());
        };
        let login = callers.log_in(Credentials::Password { user: &user, password: &password }, origin);
        let caller = login.await.map_err(|error| match error {
            LoginError::Refused(_) => refused(),
            LoginError::Unavailable(why) => ApiError::new(StatusCode::SERVICE_UNAVAILABLE, why),
        })?;
        let query = form_urlencoded::parse(request.uri().query().unwrap_or_default().as_bytes());
        let method = if request.method() == "HEAD" { "GET" } else { request.method().as_str() };
        Ok(Self {
            gateway: &api.gateway,
            rates: &api.rates,
            caller,
            method,
            request,
            query: query.into_owned().collect(),
        })
    }

    pub(super) fn parameter(&self, name: &str) -> Option<&str> {
        self.query.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub(super) fn flag(&self, name: &str) -> bool {
        self.parameter(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    pub(super) fn fields(&self) -> Result<Fields> {
        self.fields_within(JSON_VALUES_MAX)
    }

    /// A parsed value takes hundreds of times the bytes of its text, so values are counted first.
    pub(super) fn fields_within(&self, values_max: usize) -> Result<Fields> {
        if count_values(self.request.body()) > values_max {
            return Err(ApiError::bad_request(format!(
                "the body has more than {values_max} JSON values; `phalanx import` takes larger definitions"
            )));
        }
        Fields::parse(self.request.body())
    }

    pub(super) async fn session(&self, host: &str) -> Result<Session> {
        Ok(self.gateway.topology().open(&self.caller, host).await?)
    }

    /// A session in the named virtual host. Without a name, one in each that the caller may use.
    pub(super) async fn sessions(&self, host: Option<&&str>) -> Result<Vec<Session>> {
        let names = match host {
            Some(host) => vec![(*host).to_owned()],
            None => self.host_names().await?,
        };
        futures::future::try_join_all(names.iter().map(|name| self.session(name))).await
    }

    pub(super) async fn host_names(&self) -> Result<Vec<String>> {
        Ok(self.gateway.topology().hosts(&self.caller).await?.into_keys().collect())
    }

    /// Administers the cluster in the caller's name.
    pub(super) fn admin(&self) -> Admin {
        self.gateway.callers().client_of(&self.caller).admin()
    }

    /// Whether the caller may observe, or manage, the whole cluster.
    pub(super) fn has_cluster_right(&self, action: AccessAction) -> bool {
        self.gateway.callers().allows(&self.caller, action, Resource::Cluster, None)
    }

    pub(super) fn node_name(&self) -> &str {
        &self.gateway.settings().node_name
    }
}

/// Whether a web site may have pointed its own name at a listener that only loopback protects.
fn is_rebound(gateway: &AmqpGateway, request: &Request<Bytes>) -> bool {
    let mut listeners = gateway.settings().listeners.iter();
    let is_unprotected = !gateway.callers().directory().is_proof_required()
        && listeners.any(|(protocol, address)| *protocol == "http" && address.ip().is_loopback());
    let host = request.headers().get(HOST).and_then(|host| host.to_str().ok()?.split(':').next());
    is_unprotected && host.is_some_and(|name| name.contains('.') && name.parse::<Ipv4Addr>().is_err())
}

/// User and password. A token is a password without a user.
fn credentials(request: &Request<Bytes>) -> Option<(String, String)> {
    let (scheme, value) = request.headers().get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some((String::new(), value.trim().to_owned()));
    }
    let pair = STANDARD.decode(value.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    str::from_utf8(&pair).ok()?.split_once(':').map(|(user, password)| (user.into(), password.into()))
}
