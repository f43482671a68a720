//! The HTTP layer: turns a request into a page.

pub mod assets;
pub mod error;
pub mod guard;
pub mod link;
pub mod notices;
pub mod params;
pub mod permissions;
pub mod reply;
pub mod request;
mod routes;
pub mod session;
mod sign_in;
pub mod sign_on;
pub mod viewer;

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt as _;
use http::{Method, Request, Response, StatusCode};

use crate::ConsoleState;
use crate::html::frame::{self, FrameData};
use params::Params;
use reply::Reply;
use request::PageRequest;

pub async fn respond(console: &Arc<ConsoleState>, request: Request<Bytes>) -> Response<Bytes> {
    let mut response = route(console, &request).await;
    reply::add_security_headers(response.headers_mut());
    reply::add_transport_security(request.headers(), console.options.is_tls, response.headers_mut());
    response
}

async fn route(console: &Arc<ConsoleState>, request: &Request<Bytes>) -> Response<Bytes> {
    if !matches!(*request.method(), Method::GET | Method::HEAD | Method::POST) {
        return reply::plain_text(StatusCode::METHOD_NOT_ALLOWED, "The console takes only GET and POST.");
    }
    // Only the last part of the path counts, so a proxy may put any prefix in front of it.
    let page = request.uri().path().rsplit('/').next().unwrap_or_default();
    if let Some(asset) = assets::find(page) {
        return asset;
    }
    let is_post = request.method() == Method::POST;
    let query = request.uri().query().unwrap_or_default();
    let params = Params::parse(query, if is_post { request.body() } else { b"" });
    match (page, &console.sessions.sign_on) {
        ("sign-in", _) => return sign_in::sign_in(console, request, &params).await,
        ("sign-out", _) if is_post => return sign_in::sign_out(console, request).boxed().await,
        (sign_on::BEGIN_PAGE, Some(sessions)) => {
            return sessions.begin(console, request, params.text("next")).boxed().await;
        }
        (sign_on::CALLBACK_PAGE, Some(sessions)) => return sessions.finish(console, request).boxed().await,
        _ => {}
    }
    let Some(viewer) = console.sessions.viewer(request).await else {
        return sign_in::ask(console, page, query, is_post);
    };
    let request = PageRequest::new(console, viewer, page, params, is_post);
    let (reply, frame_data) = tokio::join!(routes::dispatch(&request), FrameData::read(&request));
    let page = match reply {
        Ok(Reply::Page(page)) => page,
        Ok(Reply::Redirect(link)) => return reply::redirect(&link.to_string()),
        Ok(Reply::Download { file_name, bytes }) => return reply::download(&file_name, bytes),
        Err(error) => error.page(&request),
    };
    reply::html(page.status, frame::render(&request, &frame_data, page))
}
