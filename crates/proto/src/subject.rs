//! Parses the subject of a call: the caller's name, followed by the roles that its token gives it.
//!
//! An example is `token:ann role:dev role:ops`. Authorization needs the whole subject, since a role can deny.
//! The name alone identifies the caller. Only tokens have roles, and their names have no spaces.

const TOKEN_PREFIX: &str = "token:";
const ROLE_PREFIX: &str = "role:";

/// The name without the roles, such as `token:ann`.
#[must_use]
pub fn name(subject: &str) -> &str {
    split(subject).0
}

/// The roles that the token has brought, such as `role:dev`.
pub fn roles(subject: &str) -> impl Iterator<Item = &str> + Clone {
    split(subject).1.split(' ').filter(|role| role.starts_with(ROLE_PREFIX))
}

fn split(subject: &str) -> (&str, &str) {
    // The URI of a certificate may have spaces, and must not gain roles by them.
    subject.split_once(' ').filter(|_| subject.starts_with(TOKEN_PREFIX)).unwrap_or((subject, ""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_token_has_roles() {
        let ann = "token:ann role:a user:root role:b";
        assert_eq!(name(ann), "token:ann");
        assert!(roles(ann).eq(["role:a", "role:b"]));
        for other in ["token:role:a", "cert:x role:a", "user:x role:a", "role:a", ""] {
            assert_eq!((name(other), roles(other).count()), (other, 0));
        }
    }
}
