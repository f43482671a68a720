//! Parses the `Authorization` header.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::HeaderMap;
use http::header::AUTHORIZATION;

use crate::Credentials;

/// What a request shows to log in. A token is a password without a user.
pub struct HttpCredentials {
    user: String,
    password: String,
}

impl HttpCredentials {
    /// Returns the credentials in the form that [`Callers::log_in`](crate::Callers::log_in) takes.
    #[must_use]
    pub fn as_credentials(&self) -> Credentials<'_> {
        Credentials::Password { user: &self.user, password: &self.password }
    }
}

/// Reads the schemes `Basic` (RFC 7617) and `Bearer` (RFC 6750). `None`: the header is missing, is malformed,
/// or has another scheme.
#[must_use]
pub fn credentials(headers: &HeaderMap) -> Option<HttpCredentials> {
    let (scheme, value) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some(HttpCredentials { user: String::new(), password: value.trim().to_owned() });
    }
    let pair = STANDARD.decode(value.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    let (user, password) = str::from_utf8(&pair).ok()?.split_once(':')?;
    Some(HttpCredentials { user: user.to_owned(), password: password.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(header: &str) -> Option<[String; 2]> {
        let headers = HeaderMap::from_iter([(AUTHORIZATION, header.parse().unwrap())]);
        credentials(&headers).map(|read| [read.user, read.password])
    }

    #[test]
    fn passwords_and_tokens_are_read_and_nothing_else() {
        assert_eq!(read("basic YW5uOmE6Yg==").unwrap(), ["ann", "a:b"]);
        assert_eq!(read("Bearer  a.b.c").unwrap(), ["", "a.b.c"]);
        for other in ["", "Basic", "Basic !", "Basic YQ==", "Digest YTpi"] {
            assert_eq!(read(other), None, "{other}");
        }
    }
}
