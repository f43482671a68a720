//! Trace contexts: `AWSTraceHeader` of X-Ray, and `traceparent` of the W3C, which Phalanx knows.

/// The W3C context for an X-Ray header such as
/// `Root=1-5759e988-bd862e3fe1be46a994272793;Parent=53995c3f42cd8ad8;Sampled=1`.
#[must_use]
pub fn to_traceparent(header: &str) -> Option<String> {
    let field =
        |name: &str| header.split(';').find_map(|part| part.trim().strip_prefix(name)?.strip_prefix('='));
    let root: String = field("Root")?.strip_prefix("1-")?.split('-').collect();
    let parent = field("Parent")?;
    let is_hex = |text: &str, digits: usize| {
        text.len() == digits
            && text.bytes().all(|byte| byte.is_ascii_hexdigit())
            && text.bytes().any(|b| b != b'0')
    };
    let sampled = u8::from(field("Sampled") == Some("1"));
    let is_valid = is_hex(&root, 32) && is_hex(parent, 16);
    is_valid.then(|| format!("00-{root}-{parent}-0{sampled}").to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_xray_header_becomes_a_w3c_context() {
        let header = "Root=1-5759e988-bd862e3fe1be46a994272793;Parent=53995c3f42cd8ad8;Sampled=1";
        let expected = "00-5759e988bd862e3fe1be46a994272793-53995c3f42cd8ad8-01";
        assert_eq!(to_traceparent(header).as_deref(), Some(expected));
        for other in ["", "Root=1-5759e988-bd862e3fe1be46a994272793", "Root=1-x-y;Parent=z", "Root"] {
            assert_eq!(to_traceparent(other), None);
        }
    }
}
