//! Keeps other web sites from using the console through an operator's browser.

use std::net::IpAddr;

use bytes::Bytes;
use http::uri::Authority;
use http::{Method, Request, StatusCode, header};

/// Headers by which a proxy says that the browser is elsewhere.
const PROXY_HEADERS: [&str; 4] = ["forwarded", "x-forwarded-for", "x-forwarded-host", "x-real-ip"];

const NOT_LOOPBACK: &str = "Nobody signs in to this console, so it answers only at localhost, and not \
    through a proxy. Use a port forward, or give the cluster access rules.";
const FOREIGN_ORIGIN: &str = "Nothing was changed: the form was not sent from a page of this console.";

/// `is_open`: nobody has to sign in.
///
/// # Errors
/// The status and the reason with which to refuse the request.
pub fn check(request: &Request<Bytes>, is_open: bool) -> Result<(), (StatusCode, &'static str)> {
    let text = |name: &str| request.headers().get(name).map(|value| value.to_str().unwrap_or("?"));
    let host = text(header::HOST.as_str()).unwrap_or_default();
    let origin = text(header::ORIGIN.as_str()).map(|origin| origin.split_once("://").unwrap_or_default().1);
    // Any site can point a name of its own at 127.0.0.1, and is then the same origin as the console.
    let is_local = is_loopback(host)
        && origin.is_none_or(is_loopback)
        && PROXY_HEADERS.iter().all(|name| text(name).is_none());
    if is_open && !is_local {
        return Err((StatusCode::FORBIDDEN, NOT_LOOPBACK));
    }
    match *request.method() {
        Method::GET | Method::HEAD => Ok(()),
        // The cookie is no guard: a page on another port of the same host sends it along.
        Method::POST => {
            let is_same_origin = match text("sec-fetch-site") {
                Some(site) => site == "same-origin",
                None => origin.is_some_and(|origin| !origin.is_empty() && origin.eq_ignore_ascii_case(host)),
            };
            if is_same_origin { Ok(()) } else { Err((StatusCode::FORBIDDEN, FOREIGN_ORIGIN)) }
        }
        _ => Err((StatusCode::METHOD_NOT_ALLOWED, "The console takes only GET and POST.")),
    }
}

fn is_loopback(host_and_port: &str) -> bool {
    let Ok(authority) = host_and_port.parse::<Authority>() else { return false };
    let host = authority.host().trim_start_matches('[').trim_end_matches(']');
    host.eq_ignore_ascii_case("localhost")
        || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}
