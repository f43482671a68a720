//! The error for a call to another AWS service, such as S3. `AWS_ENDPOINT_URL` sends all services to one
//! endpoint, and an SDK shows an error's message only if it has the format of the service that was called.

use http::header::{CONTENT_TYPE, HeaderValue};
use http::request::Parts;
use http::{Response, StatusCode};
use phalanx_gateway::http::ResponseBody;
use phalanx_gateway::quote::write_xml_text;
use serde_json::json;

use crate::auth::sigv4::Signature;
use crate::wire::errors::{INVALID_ACTION, SERIALIZATION, UNKNOWN_OPERATION};
use crate::wire::input::shortened;
use crate::wire::request::Protocol;
use crate::wire::{ApiError, xml};

/// Of STS, only `GetCallerIdentity` is served.
const SERVED: [&str; 3] = ["sqs", "sns", "sts"];
const CODE: &str = "NotImplemented";

/// The response to a request that failed with `error` because it is signed for a service that is not served.
pub(crate) fn explain(head: &Parts, protocol: Protocol, error: &ApiError) -> Option<Response<ResponseBody>> {
    if ![UNKNOWN_OPERATION, INVALID_ACTION, SERIALIZATION].contains(&error.error) {
        return None;
    }
    let signature = Signature::read(head).ok()??;
    let service = Some(signature.service()).filter(|service| !SERVED.contains(service))?;
    let message = format!(
        "Phalanx serves only SQS and SNS, not {}. Give that service its own endpoint, for example with \
         AWS_ENDPOINT_URL_S3 for S3.",
        shortened(service)
    );
    let mut error_xml = format!("<Error><Code>{CODE}</Code><Message>");
    write_xml_text(&message, &mut error_xml);
    error_xml.push_str("</Message></Error>");
    let (content_type, body) = if service == "s3" {
        (xml::CONTENT_TYPE, error_xml)
    } else if protocol != Protocol::Json && error.error == INVALID_ACTION {
        // The request named an action, so the service uses the Query protocol, as IAM does.
        (xml::CONTENT_TYPE, format!("<ErrorResponse>{error_xml}</ErrorResponse>"))
    } else {
        ("application/json", json!({ "__type": CODE, "message": message }).to_string())
    };
    let mut response = Response::new(ResponseBody::from(body));
    *response.status_mut() = StatusCode::NOT_IMPLEMENTED;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    Some(response)
}
