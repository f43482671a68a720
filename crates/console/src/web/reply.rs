//! The return type of page functions, and its conversion to HTTP responses.

use bytes::Bytes;
use http::header::{CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_TYPE, LOCATION, STRICT_TRANSPORT_SECURITY};
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use maud::Html;

use super::link::Link;

const SECURITY_HEADERS: [(&str, &str); 4] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
         form-action 'self'; frame-ancestors 'none'; base-uri 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
];

/// One year. Other hosts below the console's name are not ours to decide on.
const TRANSPORT_SECURITY: &str = "max-age=31536000";

pub enum Reply {
    Page(Page),
    Redirect(Link),
    Download { file_name: String, bytes: Bytes },
}

/// The part of a page inside the frame.
pub struct Page {
    pub title: String,
    /// The entry of the navigation that it belongs to.
    pub section: &'static str,
    pub content: Html,
    /// Whether browsers fetch it again and again. Pages that search through messages do not.
    pub is_live: bool,
    pub status: StatusCode,
}

impl Page {
    pub fn new(section: &'static str, title: impl Into<String>, content: Html) -> Self {
        Self { title: title.into(), section, content, is_live: false, status: StatusCode::OK }
    }

    pub fn live(self) -> Self {
        Self { is_live: true, ..self }
    }
}

impl From<Page> for Reply {
    fn from(page: Page) -> Self {
        Self::Page(page)
    }
}

pub fn html(status: StatusCode, markup: Html) -> Response<Bytes> {
    response(status, "text/html; charset=utf-8", markup.into_string().into())
}

pub fn plain_text(status: StatusCode, text: &str) -> Response<Bytes> {
    response(status, "text/plain; charset=utf-8", format!("{text}\n").into())
}

pub fn redirect(address: &str) -> Response<Bytes> {
    let mut response = plain_text(StatusCode::SEE_OTHER, "");
    let location =
        HeaderValue::from_bytes(address.as_bytes()).unwrap_or(HeaderValue::from_static("overview"));
    response.headers_mut().insert(LOCATION, location);
    response
}

/// Never with the message's own content type: a browser would run the HTML that a producer has sent.
pub fn download(file_name: &str, bytes: Bytes) -> Response<Bytes> {
    let mut response = response(StatusCode::OK, "application/octet-stream", bytes);
    let name = file_name.replace(|c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c), "_");
    let disposition = HeaderValue::try_from(format!("attachment; filename=\"{name}\""));
    response.headers_mut().insert(CONTENT_DISPOSITION, disposition.expect("the name is ASCII"));
    response
}

pub fn add_security_headers(headers: &mut HeaderMap) {
    for (name, value) in SECURITY_HEADERS {
        headers.insert(name, HeaderValue::from_static(value));
    }
    headers.entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
}

/// Tells a browser that came with TLS never to come without (RFC 6797).
pub fn add_transport_security(request: &HeaderMap, is_tls: bool, response: &mut HeaderMap) {
    let text = |name: &str| request.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    // It would hold for all ports, so one port forward would break every other page on `localhost`.
    let is_localhost = text("host").split(':').next() == Some("localhost");
    if (is_tls || text("x-forwarded-proto") == "https") && !is_localhost {
        response.insert(STRICT_TRANSPORT_SECURITY, HeaderValue::from_static(TRANSPORT_SECURITY));
    }
}

fn response(status: StatusCode, content_type: &'static str, body: Bytes) -> Response<Bytes> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}
