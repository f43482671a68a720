//! Masks the credentials in the URLs of endpoints. Nodes, gateways and the command line must mask
//! identically, because each recognizes a masked URL by masking the stored one.

/// The placeholder for a secret.
pub const MASK: &str = "****";
/// The annotation in which a subscription of Pub/Sub has its endpoint, as compact JSON.
pub const ENDPOINT_ANNOTATION: &str = "pubsub.subscription";
/// The fields that hold an endpoint, in that annotation and in definitions. A token's audience is often its
/// endpoint.
pub const ENDPOINT_FIELDS: [&str; 4] = ["pushEndpoint", "push_endpoint", "audience", "Endpoint"];
/// Shortest segment of a path that may be a token, bytes.
const TOKEN_BYTES_MIN: usize = 16;
/// Minimum number of digits and capitals that distinguish a token from a name such as
/// `handleOrderCreatedEvent`.
const TOKEN_MARK_COUNT_MIN: usize = 5;

/// Masks a URL's password, its user name if there is no password, and all values of its query, since no list
/// of parameter names would find every token. Path segments that look random are also masked, as Slack's
/// webhooks require. Anything before the URL is kept, and a string without a URL is returned unchanged.
#[must_use]
pub fn mask_url(text: &str) -> String {
    let Some((scheme, rest)) = text.split_once("://") else { return text.to_owned() };
    let (rest, fragment) = rest.split_at(rest.find('#').unwrap_or(rest.len()));
    let (rest, query) = rest.split_at(rest.find('?').unwrap_or(rest.len()));
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let authority = match authority.rsplit_once('@') {
        Some((credentials, host)) => format!("{}@{host}", mask_value(credentials, ':')),
        None => authority.to_owned(),
    };
    let path = path.split('/').map(mask_segment).collect::<Vec<_>>().join("/");
    let query = query.strip_prefix('?').map(|query| {
        let parameters: Vec<_> = query.split('&').map(|parameter| mask_value(parameter, '=')).collect();
        format!("?{}", parameters.join("&"))
    });
    format!("{scheme}://{authority}{path}{}{fragment}", query.unwrap_or_default())
}

/// Whether a URL has a mask in place of one of its secrets, so that it must not be stored or called.
#[must_use]
pub fn has_mask(url: &str) -> bool {
    url.contains("://") && url.split(['/', ':', '@', '?', '&', '=', '#']).any(|part| part == MASK)
}

/// Replaces the [`ENDPOINT_FIELDS`] of an [`ENDPOINT_ANNOTATION`]. `replace` gets the field and its value,
/// with the escapes of JSON. All other bytes stay.
#[must_use]
pub fn replace_endpoints(json: &str, mut replace: impl FnMut(&str, &str) -> String) -> String {
    let mut json = json.to_owned();
    for field in ENDPOINT_FIELDS {
        let opening = format!("\"{field}\":\"");
        let mut pieces = json.split(&opening);
        let mut replaced = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            let (value, rest) = piece.split_at(string_length(piece));
            replaced.push_str(&opening);
            replaced.push_str(&replace(field, value));
            replaced.push_str(rest);
        }
        json = replaced;
    }
    json
}

/// An [`ENDPOINT_ANNOTATION`] as an observer may see it.
#[must_use]
pub fn mask_annotation(json: &str) -> String {
    replace_endpoints(json, |_, url| mask_url(url))
}

/// Gives an [`ENDPOINT_ANNOTATION`] the secrets of the stored one back. `None`: a masked URL differs from the
/// stored one in more than its secrets, which must not go to another host.
#[must_use]
pub fn unmask_annotation(json: &str, stored: &str) -> Option<String> {
    let mut known = Vec::new();
    let _ = replace_endpoints(stored, |field, url| {
        known.push((field.to_owned(), url.to_owned()));
        String::new()
    });
    let mut is_complete = true;
    let unmasked = replace_endpoints(json, |field, url| {
        let found = known.iter().find(|(name, stored)| name == field && mask_url(stored) == url);
        is_complete &= found.is_some() || !has_mask(url);
        found.map_or_else(|| url.to_owned(), |(_, stored)| stored.clone())
    });
    is_complete.then_some(unmasked)
}

fn mask_segment(segment: &str) -> &str {
    let marks = segment.bytes().filter(|byte| byte.is_ascii_digit() || byte.is_ascii_uppercase());
    if segment.len() >= TOKEN_BYTES_MIN && marks.count() >= TOKEN_MARK_COUNT_MIN { MASK } else { segment }
}

/// `name=****`. Without a value, the name is the secret, as in `?dG9rZW4==`.
fn mask_value(pair: &str, separator: char) -> String {
    match pair.split_once(separator) {
        Some((name, value)) if !value.trim_matches(separator).is_empty() => {
            format!("{name}{separator}{MASK}")
        }
        _ if pair.is_empty() => String::new(),
        _ => MASK.to_owned(),
    }
}

/// Bytes before the quote that ends a string of JSON.
fn string_length(text: &str) -> usize {
    let mut is_escaped = false;
    let end = text.bytes().position(|byte| {
        let is_end = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        is_end
    });
    end.unwrap_or(text.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_and_queries_are_masked_and_a_mask_stays_as_it_is() {
        for (url, masked) in [
            ("https://ann:p@ss@h.test:8/a@b", "https://ann:****@h.test:8/a@b"),
            ("https://h.test/T01/B02/kZqvRmXwTfLeaBcdEfgHijkl", "https://h.test/T01/B02/****"),
            ("https://h.test/3f2a9c1e-7b4d-4e6f-8a0b-5c9d2e1f7a3b/in", "https://h.test/****/in"),
            ("https://token@h.test", "https://****@h.test"),
            ("news/http://h.test?token=a/b@c&code=d#top", "news/http://h.test?token=****&code=****#top"),
            ("http://h.test/?dG9rZW4==&secret", "http://h.test/?****&****"),
        ] {
            assert_eq!([mask_url(url), mask_url(masked)], [masked; 2]);
            assert!(has_mask(masked) && !has_mask(url));
        }
        for plain in ["https://h.test/v2/handleOrderCreatedEvent", "http://h.test/?", "what?a=b", ""] {
            assert_eq!(mask_url(plain), plain);
        }
    }

    #[test]
    fn an_annotation_gets_its_secret_back_only_for_the_same_endpoint() {
        let stored = r#"{"filter":"http://f?a=b","pushConfig":{"pushEndpoint":"http://h/?t=a\"b"},"n":1}"#;
        let masked = mask_annotation(stored);
        assert_eq!(masked, stored.replace(r#"a\"b"#, MASK));
        assert_eq!(unmask_annotation(&masked.replace('1', "2"), stored), Some(stored.replace('1', "2")));
        assert_eq!(unmask_annotation(&masked.replace("//h", "//other"), stored), None);
        assert_eq!(unmask_annotation(&masked, ""), None);
        assert_eq!(unmask_annotation(stored, "").as_deref(), Some(stored));
    }
}
