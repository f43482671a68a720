//! Fuzz entry points for the parsers of untrusted input. They must not panic.

/// Reads the fields of a SAS token. Returns whether they are well-formed.
#[must_use]
pub fn sas_token(fields: &str) -> bool {
    crate::auth::SasToken::parse(fields).is_some()
}

/// Reads a body of the administration API. Returns whether it describes an entity.
#[must_use]
pub fn entity_description(body: &[u8]) -> bool {
    use crate::address::EntityPath;
    [EntityPath::new("a"), EntityPath::of_subscription("a", "b")].iter().any(|path| {
        let definition = crate::admin::read_definition(body, path, false);
        definition.and_then(|definition| definition.properties(crate::Tier::Standard, None)).is_ok()
    })
}

/// Stores an encoded message, and encodes it again for a receiver. Returns whether it is a message.
#[must_use]
pub fn message(payload: &[u8]) -> bool {
    phalanx_gateway_amqp10_kit::message::store_and_restore(&payload.to_vec().into()).is_some()
}

/// Translates SQL as a rule's filter and as its action. Returns whether it is one of them.
#[must_use]
pub fn rule_sql(expression: &str) -> bool {
    crate::rules::is_valid_sql(expression)
}
