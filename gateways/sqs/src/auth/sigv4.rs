//! Signature Version 4, with which AWS clients authenticate.
//!
//! A client signs the method, the path, the query, some headers and a hash of the body with a key derived
//! from its secret. The signature is in the header `authorization`, or in the query of a presigned URL.
//! Source: "Signature Version 4 for API requests" in the IAM user guide.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::time::{Duration, SystemTime};

use chrono::NaiveDateTime;
use http::HeaderMap;
use http::header::AUTHORIZATION;
use http::request::Parts;
use ring::{digest, hmac};

use crate::wire::errors::{ApiError, INCOMPLETE_SIGNATURE, REQUEST_EXPIRED, SIGNATURE_DOES_NOT_MATCH};

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
/// How far the clock of a client may be off.
pub const CLOCK_SKEW_MAX: Duration = Duration::from_secs(15 * 60);
/// Longest time for which a presigned URL is valid.
pub const EXPIRES_MAX: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// The signature of a request, as the request gives it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signature {
    /// Id of the access key.
    pub key_id: String,
    /// Date, region, service and `aws4_request`.
    scope: [String; 4],
    signed_headers: Vec<String>,
    signature: Vec<u8>,
    /// When the request was signed, such as `20260131T120000Z`.
    signed_at: String,
    /// How long a presigned URL is valid.
    expires: Option<Duration>,
}

impl Signature {
    pub(super) fn region(&self) -> &str {
        &self.scope[1]
    }

    pub(crate) fn service(&self) -> &str {
        &self.scope[2]
    }

    /// The signature of a request; `None` if it has none.
    ///
    /// # Errors
    /// If a part of it is missing or malformed.
    pub fn read(request: &Parts) -> Result<Option<Self>, ApiError> {
        if let Some(header) = request.headers.get(AUTHORIZATION) {
            let header = header.to_str().map_err(|_| incomplete("Authorization"))?;
            let fields = header.strip_prefix(ALGORITHM).ok_or_else(|| incomplete("Authorization"))?;
            let fields: BTreeMap<&str, &str> =
                fields.split(',').filter_map(|field| field.trim().split_once('=')).collect();
            let field = |name: &str| fields.get(name).copied().ok_or_else(|| incomplete(name));
            let signed_at =
                header_text(&request.headers, "x-amz-date").ok_or_else(|| incomplete("X-Amz-Date"))?;
            let parts = (field("Credential")?, field("SignedHeaders")?, field("Signature")?);
            return Self::new(parts, signed_at, None).map(Some);
        }
        let query = request.uri.query().unwrap_or_default();
        let fields: BTreeMap<_, _> = form_urlencoded::parse(query.as_bytes()).collect();
        if !fields.contains_key("X-Amz-Signature") {
            return Ok(None);
        }
        let field = |name: &str| fields.get(name).map(AsRef::as_ref).ok_or_else(|| incomplete(name));
        let expires = field("X-Amz-Expires")?.parse().map_err(|_| incomplete("X-Amz-Expires"))?;
        let parts = (field("X-Amz-Credential")?, field("X-Amz-SignedHeaders")?, field("X-Amz-Signature")?);
        Self::new(parts, field("X-Amz-Date")?, Some(Duration::from_secs(expires))).map(Some)
    }

    fn new(
        (credential, signed_headers, signature): (&str, &str, &str),
        signed_at: &str,
        expires: Option<Duration>,
    ) -> Result<Self, ApiError> {
        // The scope follows the id, which may contain slashes.
        let mut parts = credential.rsplitn(5, '/').map(str::to_owned);
        let mut next =
            || parts.next().filter(|part| !part.is_empty()).ok_or_else(|| incomplete("Credential"));
        let end = next()?;
        let service = next()?;
        let region = next()?;
        let date = next()?;
        let key_id = next()?;
        let signed_headers: Vec<_> = signed_headers.split(';').map(str::to_ascii_lowercase).collect();
        // Each repetition would copy the value of the header into the text that is hashed.
        if signed_headers.iter().collect::<BTreeSet<_>>().len() < signed_headers.len() {
            return Err(INCOMPLETE_SIGNATURE.with("SignedHeaders names a header twice."));
        }
        Ok(Self {
            key_id,
            scope: [date, region, service, end],
            signed_headers,
            signature: from_hex(signature).ok_or_else(|| incomplete("Signature"))?,
            signed_at: signed_at.to_owned(),
            expires,
        })
    }

    /// Checks that the request was signed with this secret, and not too long ago.
    ///
    /// # Errors
    /// If it was not.
    pub fn verify(
        &self,
        request: &Parts,
        body: &[u8],
        secret: &str,
        now: SystemTime,
    ) -> Result<(), ApiError> {
        self.check_time(now)?;
        self.check_signed_headers(&request.headers)?;
        let text = self.string_to_sign(&self.canonical_request(request, body));
        let mut key = format!("AWS4{secret}").into_bytes();
        for part in &self.scope {
            key = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes()).as_ref().to_vec();
        }
        let key = hmac::Key::new(hmac::HMAC_SHA256, &key);
        hmac::verify(&key, text.as_bytes(), &self.signature).map_err(|_| {
            SIGNATURE_DOES_NOT_MATCH.with(
                "The request signature does not match the secret of this access key. Check the secret, and \
                 that no proxy changes the Host header.",
            )
        })
    }

    fn check_time(&self, now: SystemTime) -> Result<(), ApiError> {
        let parsed = NaiveDateTime::parse_from_str(&self.signed_at, "%Y%m%dT%H%M%SZ");
        let seconds = parsed.map_err(|_| incomplete("X-Amz-Date"))?.and_utc().timestamp();
        let signed_at = SystemTime::UNIX_EPOCH + Duration::from_secs(seconds.try_into().unwrap_or(0));
        if !self.signed_at.starts_with(&self.scope[0]) {
            return Err(
                SIGNATURE_DOES_NOT_MATCH.with("The date of the credential is not that of the request.")
            );
        }
        let valid = self.expires.map_or(CLOCK_SKEW_MAX, |expires| expires.min(EXPIRES_MAX));
        if now > signed_at + valid {
            return Err(
                REQUEST_EXPIRED.with(format!("The request was signed at {}: too long ago.", self.signed_at))
            );
        }
        if signed_at > now + CLOCK_SKEW_MAX {
            return Err(
                REQUEST_EXPIRED.with(format!("The request was signed at {}: in the future.", self.signed_at))
            );
        }
        Ok(())
    }

    /// Headers that decide where a request goes and what it does must be signed.
    fn check_signed_headers(&self, headers: &HeaderMap) -> Result<(), ApiError> {
        let is_signed = |name: &str| self.signed_headers.iter().any(|signed| signed == name);
        let mut names = headers.keys().map(http::HeaderName::as_str);
        match names.find(|name| (*name == "host" || name.starts_with("x-amz-")) && !is_signed(name)) {
            Some(name) => Err(SIGNATURE_DOES_NOT_MATCH.with(format!("The header {name} must be signed."))),
            None => Ok(()),
        }
    }

    fn canonical_request(&self, request: &Parts, body: &[u8]) -> String {
        let mut text = format!("{}\n{}\n", request.method, uri_encode(request.uri.path(), "/"));
        let query = request.uri.query().unwrap_or_default();
        let mut pairs: Vec<(String, String)> = form_urlencoded::parse(query.as_bytes())
            .filter(|(name, _)| name != "X-Amz-Signature")
            .map(|(name, value)| (uri_encode(&name, ""), uri_encode(&value, "")))
            .collect();
        pairs.sort();
        let pairs: Vec<String> = pairs.into_iter().map(|(name, value)| format!("{name}={value}")).collect();
        text.push_str(&pairs.join("&"));
        text.push('\n');
        for name in &self.signed_headers {
            let values = request.headers.get_all(name).iter();
            let values: Vec<String> = values
                .map(|value| {
                    let value = String::from_utf8_lossy(value.as_bytes()).into_owned();
                    value.split_whitespace().collect::<Vec<_>>().join(" ")
                })
                .collect();
            writeln!(text, "{name}:{}", values.join(",")).expect("a string takes all");
        }
        write!(text, "\n{}\n{}", self.signed_headers.join(";"), sha256_hex(body))
            .expect("a string takes all");
        text
    }

    fn string_to_sign(&self, canonical_request: &str) -> String {
        let hash = sha256_hex(canonical_request.as_bytes());
        format!("{ALGORITHM}\n{}\n{}\n{hash}", self.signed_at, self.scope.join("/"))
    }
}

/// SHA-256 in hexadecimal digits.
#[must_use]
pub fn sha256_hex(bytes: &[u8]) -> String {
    to_hex(digest::digest(&digest::SHA256, bytes).as_ref())
}

/// Hexadecimal digits, lower case.
#[must_use]
pub fn to_hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
    digits.map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)])).collect()
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    let pairs = text.as_bytes().chunks(2);
    pairs.map(|pair| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok()).collect()
}

fn uri_encode(text: &str, kept: &str) -> String {
    text.bytes().fold(String::with_capacity(text.len()), |mut encoded, byte| {
        match byte {
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' => encoded.push(byte.into()),
            _ if kept.as_bytes().contains(&byte) => encoded.push(byte.into()),
            _ => write!(encoded, "%{byte:02X}").expect("a string takes all"),
        }
        encoded
    })
}

fn header_text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

fn incomplete(what: &str) -> ApiError {
    INCOMPLETE_SIGNATURE.with(format!("The signature of the request lacks a valid {what}."))
}

#[cfg(test)]
mod tests {
    use http::Request;

    use super::*;

    const SECRET: &str = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY";
    /// 30 August 2015, 12:36.
    const SIGNED: Duration = Duration::from_secs(1_440_938_160);

    /// `get-vanilla` of the test suite that AWS has published.
    fn vanilla() -> http::request::Builder {
        Request::builder()
            .uri("/")
            .header("host", "example.amazonaws.com")
            .header("x-amz-date", "20150830T123600Z")
            .header(
                "authorization",
                "AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20150830/us-east-1/service/aws4_request, \
                 SignedHeaders=host;x-amz-date, \
                 Signature=5fa00fa31553b73ebf1942676e86291e8372ff2a2260956d9b8aae1d763fbf31",
            )
    }

    fn verify(
        request: http::request::Builder,
        body: &[u8],
        secret: &str,
        now: Duration,
    ) -> Result<(), ApiError> {
        let (head, ()) = request.body(()).unwrap().into_parts();
        let signature = Signature::read(&head)?.expect("it is signed");
        assert_eq!(signature.key_id, "AKIDEXAMPLE");
        signature.verify(&head, body, secret, SystemTime::UNIX_EPOCH + now)
    }

    #[test]
    fn the_published_example_is_accepted() {
        assert_eq!(verify(vanilla(), b"", SECRET, SIGNED), Ok(()));
    }

    #[test]
    fn another_secret_body_path_or_query_does_not_match() {
        for (request, body, secret) in [
            (vanilla(), b"".as_slice(), "other"),
            (vanilla(), b"x", SECRET),
            (vanilla().uri("/q"), b"", SECRET),
            (vanilla().uri("/?a=b"), b"", SECRET),
            (vanilla().method("POST"), b"", SECRET),
        ] {
            let error = verify(request, body, secret, SIGNED).unwrap_err();
            assert_eq!(error.error, SIGNATURE_DOES_NOT_MATCH);
        }
    }

    #[test]
    fn the_header_that_names_the_action_must_be_signed() {
        let error = verify(vanilla().header("x-amz-target", "AmazonSQS.PurgeQueue"), b"", SECRET, SIGNED);
        assert!(error.unwrap_err().message.contains("x-amz-target"));
    }

    #[test]
    fn old_and_future_requests_are_refused() {
        let skew = CLOCK_SKEW_MAX + Duration::from_secs(1);
        for now in [SIGNED + skew, SIGNED - skew] {
            assert_eq!(verify(vanilla(), b"", SECRET, now).unwrap_err().error, REQUEST_EXPIRED);
        }
    }

    #[test]
    fn a_request_without_a_signature_has_none_and_half_a_signature_is_refused() {
        let read =
            |builder: http::request::Builder| Signature::read(&builder.body(()).unwrap().into_parts().0);
        assert_eq!(read(Request::builder().uri("/?Action=ListQueues")), Ok(None));
        for header in ["Basic dGVzdA==", "AWS4-HMAC-SHA256 Credential=a/b", ""] {
            let request = Request::builder().header("authorization", header).header("x-amz-date", "2");
            assert_eq!(read(request).unwrap_err().error, INCOMPLETE_SIGNATURE, "{header}");
        }
        assert!(read(Request::builder().uri("/?X-Amz-Signature=00")).is_err());
    }
}
