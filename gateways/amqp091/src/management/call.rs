//! An authenticated request to the management API.

use std::collections::HashMap;

use bytes::Bytes;
use http::header::WARNING;
use http::{HeaderValue, Request, Response, StatusCode};
use parking_lot::Mutex;
use phalanx_client::{AccessAction, Admin};
use phalanx_gateway::http::credentials;
use phalanx_gateway::{Caller, LoginError, LoginOrigin, Reservation, Resource};

use super::ManagementApi;
use super::fields::{Fields, count_values};
use super::rates::Rates;
use super::reply::{ApiError, Reply, Result};
use super::users::Users;
use crate::AmqpGateway;
use crate::topology::Session;
use crate::users::LoggedIn;

/// JSON values in the body of an ordinary request.
const JSON_VALUES_MAX: usize = 10_000;
/// What a parsed JSON value takes, about, bytes.
const JSON_VALUE_BYTES: usize = 256;

pub(super) struct Call<'a> {
    pub(super) gateway: &'a AmqpGateway,
    pub(super) rates: &'a Rates,
    pub(super) caller: Caller,
    /// The tags of an imported user: see [`LoggedIn::imported_tags`].
    pub(super) imported_tags: Option<Vec<String>>,
    /// The HTTP method. `HEAD` is handled like `GET`.
    pub(super) method: &'a str,
    pub(super) request: &'a Request<Bytes>,
    query: HashMap<String, String>,
    memory: Mutex<Reservation>,
    warnings: Mutex<Vec<HeaderValue>>,
}

impl<'a> Call<'a> {
    pub(super) async fn log_in(api: &'a ManagementApi, request: &'a Request<Bytes>) -> Result<Self> {
        let refused = || ApiError::new(StatusCode::UNAUTHORIZED, "Login failed");
        let callers = api.gateway.callers();
        let origin = LoginOrigin::of_request("amqp-management", request.extensions());
        let Some(shown) = credentials(request.headers()) else {
            callers.record_failed_login(None, origin);
            return Err(refused());
        };
        let login = api.gateway.logins().log_in(shown.as_credentials(), origin);
        let login = login.await.map_err(|error| match error {
            LoginError::Refused(_) => refused(),
            LoginError::Unavailable(why) => ApiError::new(StatusCode::SERVICE_UNAVAILABLE, why),
        })?;
        Ok(Self::new(api, request, login))
    }

    pub(super) fn new(api: &'a ManagementApi, request: &'a Request<Bytes>, login: LoggedIn) -> Self {
        let LoggedIn { caller, imported_tags } = login;
        let query = form_urlencoded::parse(request.uri().query().unwrap_or_default().as_bytes());
        let method = if request.method() == "HEAD" { "GET" } else { request.method().as_str() };
        Self {
            gateway: &api.gateway,
            rates: &api.rates,
            caller,
            imported_tags,
            method,
            request,
            query: query.into_owned().collect(),
            memory: Mutex::new(api.memory.empty_reservation()),
            warnings: Mutex::default(),
        }
    }

    /// Tells the client what the response lacks, or which part of its request has no effect.
    pub(super) fn warn(&self, text: &'static str) {
        let mut warnings = self.warnings.lock();
        if let Ok(value) = HeaderValue::from_str(&format!("299 phalanx {text:?}"))
            && !warnings.contains(&value)
        {
            warnings.push(value);
        }
    }

    pub(super) fn respond(&self, reply: Reply) -> Response<Bytes> {
        let mut response = reply.into_response();
        for warning in self.warnings.lock().drain(..) {
            response.headers_mut().append(WARNING, warning);
        }
        response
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
        let document = super::form::document(self.request)?;
        let value_count = count_values(document);
        if value_count > values_max {
            return Err(ApiError::bad_request(format!(
                "the body has more than {values_max} JSON values; `phalanx import` takes larger definitions"
            )));
        }
        self.reserve(value_count * JSON_VALUE_BYTES)?;
        Fields::parse(document)
    }

    /// Counts `bytes` until the call has its response.
    pub(super) fn reserve(&self, bytes: usize) -> Result<()> {
        let no_memory = || ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "the node is short of memory");
        self.memory.lock().try_grow(bytes).then_some(()).ok_or_else(no_memory)
    }

    pub(super) async fn session(&self, host: &str) -> Result<Session> {
        Ok(self.gateway.topology().open_as(&self.caller, self.imported_tags.is_some(), host).await?)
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

    pub(super) fn users(&self) -> Users {
        Users::new(self.admin(), self.gateway.topology()).in_dev(self.gateway.settings().is_dev)
    }

    /// Whether the caller may observe, or manage, the whole cluster.
    pub(super) fn has_cluster_right(&self, action: AccessAction) -> bool {
        self.gateway.callers().allows(&self.caller, action, Resource::Cluster, None)
    }

    pub(super) fn node_name(&self) -> &str {
        &self.gateway.settings().node_name
    }
}
