//! Atom entries and feeds, and the responses that carry them.

use std::time::SystemTime;

use chrono::{DateTime, SecondsFormat};
use http::header::{CONTENT_TYPE, HOST};
use http::{HeaderValue, Response, StatusCode};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use phalanx_formats::document;
use phalanx_gateway::http::ResponseBody;

use super::route::Paging;
use super::{Call, dotnet};
use crate::Error;
use crate::xml::Element;

const FEED_TYPE: &str = "application/atom+xml;type=feed;charset=utf-8";
const ATOM_NAMESPACE: &str = "http://www.w3.org/2005/Atom";
const DESCRIPTION_NAMESPACE: &str = "http://schemas.microsoft.com/netservices/2010/10/servicebus/connect";
const INSTANCE_NAMESPACE: &str = "http://www.w3.org/2001/XMLSchema-instance";
/// The JavaScript SDK takes names from URLs without decoding them, so what may stay as it is does.
const ESCAPED_IN_PATH: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b'.')
    .remove(b'-')
    .remove(b'_')
    .remove(b'~')
    .remove(b'$')
    .remove(b':')
    .remove(b'+');

impl Call {
    /// The host of the request, with its port if the request names one.
    pub(super) fn host(&self) -> &str {
        self.request.headers().get(HOST).and_then(|host| host.to_str().ok()).unwrap_or("localhost")
    }

    /// What Azure would call the namespace: the first label of a host's name.
    pub(super) fn namespace_name(&self) -> &str {
        let label = self.host().split(['.', ':']).next().unwrap_or_default();
        if label.starts_with(char::is_alphabetic) { label } else { &self.scope.namespace }
    }

    pub(super) fn url(&self, scheme: &str, path: &str) -> String {
        format!("{scheme}://{}/{}", self.host(), utf8_percent_encode(path, ESCAPED_IN_PATH))
    }

    pub(super) fn entry(
        &self,
        path: &str,
        title: &str,
        updated: SystemTime,
        mut content: Element,
    ) -> Element {
        if dotnet::is_caller(self.request.headers()) {
            dotnet::adapt(&mut content);
        }
        let url = self.url("https", path);
        Element::new("entry").with_attribute("xmlns", ATOM_NAMESPACE).with_children([
            Element::leaf("id", &url),
            Element::leaf("title", title).with_attribute("type", "text"),
            time("updated", updated),
            Element::new("author").with_child(Element::leaf("name", self.namespace_name())),
            link("self", &url),
            Element::new("content").with_attribute("type", "application/xml").with_child(content),
        ])
    }

    /// Builds an Atom feed. As in Azure, a full page links to a next page, which may be empty.
    pub(super) fn feed(&self, title: &str, paging: Paging, entries: Vec<Element>) -> Response<ResponseBody> {
        let Paging { skip, top } = paging;
        let url = |skip: usize| format!("{}?%24skip={skip}&%24top={top}", self.url("https", &self.path));
        let feed = Element::new("feed")
            .with_attribute("xmlns", ATOM_NAMESPACE)
            .with_child(Element::leaf("title", title).with_attribute("type", "text"))
            .with_child(Element::leaf("id", url(skip)))
            .with_child(time("updated", SystemTime::now()))
            .with_child(link("self", &url(skip)))
            .with_children((entries.len() == top).then(|| link("next", &url(skip + top))))
            .with_children(entries);
        response(StatusCode::OK, FEED_TYPE, &feed)
    }
}

/// The description in the body of a request. It may come without an entry around it.
pub(super) fn content_of(body: &[u8]) -> Result<Element, Error> {
    let root = document::decode(body).and_then(|text| Element::parse(&text));
    let root = root.map_err(|why| Error::argument(format!("The body is not valid XML: {why}.")))?;
    if !root.name.eq_ignore_ascii_case("entry") {
        return Ok(root);
    }
    let content = root.child("content").and_then(|content| content.children.first());
    content.cloned().ok_or_else(|| Error::argument("The entry has no content."))
}

pub(super) fn description(name: &str) -> Element {
    Element::new(name)
        .with_attribute("xmlns", DESCRIPTION_NAMESPACE)
        .with_attribute("xmlns:i", INSTANCE_NAMESPACE)
}

pub(super) fn time(name: &str, time: SystemTime) -> Element {
    let since_epoch = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let time = DateTime::from_timestamp_millis(since_epoch.as_millis() as i64).unwrap_or_default();
    Element::leaf(name, time.to_rfc3339_opts(SecondsFormat::Millis, true))
}

pub(super) fn entry_response(status: StatusCode, entry: &Element) -> Response<ResponseBody> {
    response(status, "application/atom+xml;type=entry;charset=utf-8", entry)
}

/// The public services of a namespace, of which there are none. Programs read it to test their connection.
pub(super) fn root_feed() -> Response<ResponseBody> {
    let title = Element::leaf("title", "Publicly Listed Services");
    let feed = Element::new("feed").with_attribute("xmlns", ATOM_NAMESPACE).with_child(title);
    response(StatusCode::OK, FEED_TYPE, &feed)
}

pub(super) fn empty_response() -> Response<ResponseBody> {
    Response::new(String::new().into())
}

pub(crate) fn error(status: StatusCode, why: &str) -> Response<ResponseBody> {
    error_with_detail(status, &format!("SubCode={}00. {why}", status.as_u16()))
}

pub(super) fn error_with_detail(status: StatusCode, detail: &str) -> Response<ResponseBody> {
    let code = status.as_u16();
    let detail = Element::leaf("Detail", detail);
    let error = Element::new("Error").with_children([Element::leaf("Code", code), detail]);
    response(status, "application/xml;charset=utf-8", &error)
}

fn link(relation: &str, url: &str) -> Element {
    Element::new("link").with_attribute("rel", relation).with_attribute("href", url)
}

fn response(status: StatusCode, content_type: &'static str, root: &Element) -> Response<ResponseBody> {
    let mut response = Response::new(root.to_xml().into());
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}
