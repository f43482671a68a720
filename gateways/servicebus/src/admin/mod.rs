//! The administration API: entities and rules as Atom entries over HTTP.

mod atom;
pub(crate) mod authorization_rules;
mod claims;
mod description;
mod dotnet;
mod entities;
mod route;
mod rule_entries;
mod runtime;

use std::sync::Arc;

use bytes::Bytes;
use http::header::{AUTHORIZATION, IF_MATCH};
use http::{Method, Request, Response, StatusCode};
use phalanx_gateway::http::ResponseBody;

use crate::{Error, Scope, State, auth};
pub(crate) use atom::error as error_response;
#[cfg(debug_assertions)]
pub(crate) use description::read_definition;
use route::Route;

/// The largest description of an entity or a rule.
const BODY_BYTES_MAX: usize = 256 * 1024;

type Outcome = Result<Response<ResponseBody>, Error>;

/// A request whose caller is known.
struct Call {
    scope: Scope,
    request: Request<Bytes>,
    /// Decoded, without slashes around it.
    path: String,
}

pub(crate) async fn serve(state: Arc<State>, request: Request<Bytes>) -> Response<ResponseBody> {
    let outcome = dispatch(&state, request).await;
    outcome.unwrap_or_else(|error| atom::error(crate::errors::status(error.condition), &error.description))
}

async fn dispatch(state: &Arc<State>, request: Request<Bytes>) -> Outcome {
    if request.body().len() > BODY_BYTES_MAX {
        let why = format!("A description has at most {BODY_BYTES_MAX} bytes.");
        return Ok(atom::error(StatusCode::PAYLOAD_TOO_LARGE, &why));
    }
    let path = route::decode_path(request.uri().path())?;
    if path.is_empty() && request.method() == Method::GET {
        return Ok(atom::root_feed());
    }
    let scope = auth::authorize_http(state, &request, AUTHORIZATION.as_str(), &path).await?;
    let route = Route::parse(&path)?;
    let call = &Call { scope, request, path };
    if state.settings.reads_need_manage && !Box::pin(claims::admit(call, &route)).await? {
        let detail = claims::refusal(call.request.method(), &route);
        return Ok(atom::error_with_detail(StatusCode::UNAUTHORIZED, &detail));
    }
    match (call.request.method(), &route) {
        (&Method::GET, Route::Namespace) => Ok(entities::get_namespace(call)),
        (&Method::GET, Route::Entities(collection)) => Box::pin(entities::list(call, collection)).await,
        (&Method::GET, Route::Entity(path)) => Box::pin(entities::get(call, path)).await,
        (&Method::PUT, Route::Entity(path)) => Box::pin(entities::put(call, path)).await,
        (&Method::DELETE, Route::Entity(path)) => Box::pin(entities::delete(call, path)).await,
        (&Method::GET, Route::Rules(path)) => Box::pin(rule_entries::list(call, path)).await,
        (&Method::GET, Route::Rule(path, name)) => Box::pin(rule_entries::get(call, path, name)).await,
        (&Method::PUT, Route::Rule(path, name)) => Box::pin(rule_entries::put(call, path, name)).await,
        (&Method::DELETE, Route::Rule(path, name)) => Box::pin(rule_entries::delete(call, path, name)).await,
        (method, _) => {
            let why = format!("{method} is not allowed here. Messages are at ENTITY/messages.");
            Ok(atom::error(StatusCode::METHOD_NOT_ALLOWED, &why))
        }
    }
}

impl Call {
    /// Whether a `PUT` replaces what exists. Otherwise it creates.
    fn is_update(&self) -> bool {
        self.request.headers().contains_key(IF_MATCH)
    }

    /// Whether it asks for this version of the API, or a later one.
    fn has_version(&self, version: &str) -> bool {
        let query = self.request.uri().query().unwrap_or_default();
        form_urlencoded::parse(query.as_bytes())
            .any(|(name, asked)| name == "api-version" && *asked >= *version)
    }

    fn put_status(&self) -> StatusCode {
        if self.is_update() { StatusCode::OK } else { StatusCode::CREATED }
    }
}
