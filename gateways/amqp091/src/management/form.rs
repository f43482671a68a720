//! A file that is uploaded as `multipart/form-data` (RFC 7578), as `curl -F file=@definitions.json` does.

use bytes::Bytes;
use http::Request;
use http::header::CONTENT_TYPE;

use super::reply::{ApiError, Result};

/// The field `file` if the request is a form, and else its body.
pub(super) fn document(request: &Request<Bytes>) -> Result<&[u8]> {
    let kind = request.headers().get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
    let Some(parameters) = kind.and_then(|kind| kind.strip_prefix("multipart/form-data")) else {
        return Ok(request.body());
    };
    file(parameters, request.body())
        .map(str::as_bytes)
        .ok_or_else(|| ApiError::bad_request("the form has no field 'file' in UTF-8"))
}

fn file<'a>(parameters: &str, body: &'a [u8]) -> Option<&'a str> {
    let delimiter = format!("\r\n--{}", parameter(parameters, "boundary=")?);
    let mut parts =
        str::from_utf8(body).ok()?.split(&delimiter).filter_map(|part| part.split_once("\r\n\r\n"));
    parts.find(|(head, _)| parameter(head, "name=") == Some("file")).map(|(_, content)| content)
}

fn parameter<'a>(headers: &'a str, prefix: &str) -> Option<&'a str> {
    headers.split([';', '\n']).find_map(|one| Some(one.trim().strip_prefix(prefix)?.trim_matches('"')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_is_found_among_other_fields() {
        let part =
            |names, content| format!("--b\r\nContent-Disposition: form-data; {names}\r\n\r\n{content}\r\n");
        let other = part(r#"name="other"; filename="file""#, "no");
        let wanted = part(r#"name="file"; filename="a.json""#, "{\r\n\r\n--c}");
        for body in [format!("{other}{wanted}--b--"), format!("{wanted}{other}--b--")] {
            assert_eq!(file(r#"; boundary="b""#, body.as_bytes()), Some("{\r\n\r\n--c}"));
        }
        assert_eq!(file("; boundary=b", other.as_bytes()), None);
    }
}
