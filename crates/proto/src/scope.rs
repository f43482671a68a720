//! Scopes let several queues or topics go by one name: `orders+scope-eu.fifo` is the `orders.fifo` of the
//! scope `eu`. Permissions for a name hold in all of its scopes.

/// The marker before the scope. A scope has lowercase letters, digits and hyphens, and ends at a dot or
/// slash. With a dot or tilde as the marker, a scoped name would match rules for `orders.*`, or for the
/// partitions `orders~*`.
pub const MARKER: &str = "+scope-";

/// The name without its scope. `None`: it has no scope.
#[must_use]
pub fn strip(name: &str) -> Option<String> {
    let (stem, scoped) = name.split_once(MARKER)?;
    let rest = scoped.trim_start_matches(|c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-');
    let is_scope = rest.len() < scoped.len() && (rest.is_empty() || rest.starts_with(['.', '/']));
    is_scope.then(|| [stem, rest].concat())
}
