//! Protects against cross-site requests, by which other web sites could use the console through an operator's
//! browser.

use bytes::Bytes;
use http::{Response, StatusCode};
use phalanx_gateway::http::{Guard, Login, Refusal, Surface};

use super::reply;

const NOT_LOOPBACK: &str = "Nobody signs in to this console, so it answers only at localhost, and not \
    through a proxy. Use a port forward, or give the cluster access rules.";
const FOREIGN_ORIGIN: &str = "Nothing was changed: the form was not sent from a page of this console.";

/// `is_open`: nobody has to sign in.
pub fn new(is_open: bool) -> Guard {
    Guard::new(Surface::Pages, if is_open { Login::None } else { Login::Required }, respond)
}

fn respond(refusal: Refusal) -> Response<Bytes> {
    let why = if refusal == Refusal::ForeignHost { NOT_LOOPBACK } else { FOREIGN_ORIGIN };
    let mut response = reply::plain_text(StatusCode::FORBIDDEN, why);
    reply::add_security_headers(response.headers_mut());
    response
}
