//! The response to a browser that asks for RabbitMQ's management UI.

use std::net::{IpAddr, SocketAddr};

use bytes::Bytes;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, HOST, LOCATION};
use http::uri::Authority;
use http::{Request, Response, StatusCode};

const INTRODUCTION: &str = "This is Phalanx. This port serves RabbitMQ's management API under /api.\n\
    Queues, exchanges and connections are in Phalanx's console";

/// `None`: the request is not for the first page. It needs no login, since the console has its own.
pub(super) fn lead_there(
    request: &Request<Bytes>,
    console: Option<(SocketAddr, bool)>,
) -> Option<Response<Bytes>> {
    if !request.method().is_safe() || !matches!(request.uri().path(), "/" | "/index.html") {
        return None;
    }
    let mut response = Response::builder()
        .header(CONTENT_TYPE, "text/plain; charset=utf-8")
        .header(CACHE_CONTROL, "no-store");
    let place = match console.map(|(address, is_tls)| url_for(request, address, is_tls)) {
        Some(Some(url)) => {
            response = response.status(StatusCode::FOUND).header(LOCATION, &url);
            format!(": {url}")
        }
        Some(None) => ", which this node serves only to its own machine. See `console.listen`.".to_owned(),
        None => ", which this node does not serve. Set `console.listen` in its configuration.".to_owned(),
    };
    response.body(format!("{INTRODUCTION}{place}\n").into()).ok()
}

/// Keeps the name by which the browser knows the node: a certificate is for that. `None`: out of its reach.
fn url_for(request: &Request<Bytes>, console: SocketAddr, is_tls: bool) -> Option<String> {
    let scheme = if is_tls { "https" } else { "http" };
    let asked = request.headers().get(HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
    let Some(host) = asked.as_ref().map(Authority::host) else {
        return Some(format!("{scheme}://{console}/"));
    };
    let ip = host.trim_matches(['[', ']']).parse::<IpAddr>().ok();
    if console.ip().is_loopback() && host != "localhost" && !ip.is_some_and(|ip| ip.is_loopback()) {
        return None;
    }
    Some(match ip.is_some() && !console.ip().is_unspecified() {
        true => format!("{scheme}://{console}/"),
        false => format!("{scheme}://{host}:{}/", console.port()),
    })
}
