//! The MD5 digests that clients verify. The Java, PHP and .NET SDKs reject a message with a wrong digest.

use md5::{Digest as _, Md5};

use super::Attributes;
use crate::auth::sigv4::to_hex;

/// Marks a value that is a string.
const TEXT: u8 = 1;
/// Marks a value that is binary.
const BINARY: u8 = 2;

/// The digest of a body.
#[must_use]
pub fn of_body(body: &str) -> String {
    to_hex(&Md5::digest(body.as_bytes()))
}

/// The digest of attributes, in the order of their names; `None` if there are none. Source: "Calculating the
/// MD5 message digest for message attributes" in the developer guide of SQS.
#[must_use]
pub fn of_attributes(attributes: &Attributes) -> Option<String> {
    if attributes.is_empty() {
        return None;
    }
    let mut hash = Md5::new();
    for (name, attribute) in attributes {
        add_with_length(&mut hash, name.as_bytes());
        add_with_length(&mut hash, attribute.data_type.as_bytes());
        hash.update([if attribute.is_binary() { BINARY } else { TEXT }]);
        add_with_length(&mut hash, &attribute.value);
    }
    Some(to_hex(&hash.finalize()))
}

fn add_with_length(hash: &mut Md5, bytes: &[u8]) {
    hash.update((bytes.len() as u32).to_be_bytes());
    hash.update(bytes);
}

#[cfg(test)]
mod tests {
    use super::super::AttributeValue;
    use super::*;

    fn texts(attributes: &[(&str, &str)]) -> Attributes {
        let value = |text: &str| AttributeValue { data_type: "String".into(), value: text.to_owned().into() };
        attributes.iter().map(|(name, text)| ((*name).to_owned(), value(text))).collect()
    }

    #[test]
    fn digests_are_those_of_the_real_service() {
        assert_eq!(of_body("msg"), "6e2baaf3b97dbeef01c0043275f9a0e7");
        assert_eq!(of_attributes(&Attributes::new()), None);
        let digest = |attributes: &[(&str, &str)]| of_attributes(&texts(attributes));
        assert_eq!(digest(&[("Foo", "Bar")]).as_deref(), Some("ae7155c6026991b6d54b11589678bf9c"));
        let three = digest(&[("Help.Me", "Me"), ("Hello", "There"), ("General", "Kenobi")]);
        assert_eq!(three.as_deref(), Some("4c360f3fdafd970e05fae2f149d997f5"));
    }
}
