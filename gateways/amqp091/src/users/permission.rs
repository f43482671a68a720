//! A user's permission in a virtual host, and the notes of its access entry that hold it. Pure.
//!
//! A note is the name in a rule, so it is short. The expressions are a JSON array, cut into numbered parts.

use phalanx_client::AccessAction;

use super::expression::Expression;

/// RabbitMQ's names for the actions, in the order of the expressions.
pub(crate) const PERMISSIONS: [(&str, AccessAction); 3] =
    [("configure", AccessAction::Manage), ("write", AccessAction::Send), ("read", AccessAction::Receive)];
pub(crate) const NOTE_PREFIX: &str = "~gateway.amqp.permission ";
/// What a name of 255 bytes has room for in addition to the prefix and the number, bytes.
const PART_BYTES_MAX: usize = 220;

/// The expressions as they were written.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct WrittenPermission(pub(crate) [String; 3]);

pub(crate) struct Permission(Vec<(AccessAction, Expression)>);

impl WrittenPermission {
    /// `None` unless all parts are there: the rest of an expression could match more than the whole.
    pub(crate) fn from_notes(notes: &[String]) -> Option<Self> {
        let count = notes.iter().filter(|note| note.starts_with(NOTE_PREFIX)).count();
        let part = |number| {
            let head = note_head(number, count);
            notes.iter().find_map(|note| note.strip_prefix(&head))
        };
        serde_json::from_str(&(1..=count).map(part).collect::<Option<String>>()?).ok().map(Self)
    }

    pub(crate) fn to_notes(&self) -> Vec<String> {
        let text = serde_json::json!(self.0).to_string();
        let mut rest = text.as_str();
        let mut parts = Vec::new();
        while !rest.is_empty() {
            let (part, later) = rest.split_at(rest.floor_char_boundary(PART_BYTES_MAX));
            parts.push(part);
            rest = later;
        }
        parts.iter().zip(1..).map(|(part, number)| note_head(number, parts.len()) + part).collect()
    }

    pub(crate) fn compile(&self) -> Result<Permission, String> {
        let expressions = PERMISSIONS.into_iter().zip(&self.0).map(|((name, action), text)| {
            Ok((action, Expression::new(text).map_err(|why| format!("{name} '{text}' {why}"))?))
        });
        expressions.collect::<Result<_, _>>().map(Permission)
    }
}

impl Permission {
    /// Whoever has a permission sees all that is in its virtual host.
    pub(crate) fn allows(&self, action: AccessAction, name: &str) -> bool {
        action == AccessAction::Observe
            || self.0.iter().any(|(other, expression)| *other == action && expression.matches(name))
    }
}

/// Whether the permission in the notes of an access entry allows an action on a queue or exchange. `None`:
/// they hold no permission, or RabbitMQ has no such action.
#[must_use]
pub fn permission_allows(notes: &[String], action: AccessAction, name: &str) -> Option<bool> {
    if action != AccessAction::Observe && PERMISSIONS.iter().all(|(_, known)| *known != action) {
        return None;
    }
    Some(WrittenPermission::from_notes(notes)?.compile().ok()?.allows(action, name))
}

fn note_head(number: usize, count: usize) -> String {
    format!("{NOTE_PREFIX}{number}/{count} ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_notes_stay_readable_in_any_order_but_only_all_together() {
        let golden = include_str!("../../tests/golden/permission-notes.txt");
        let mut notes: Vec<_> = golden.lines().map(str::to_owned).collect();
        let written = WrittenPermission([String::new(), r"^(?!amq\.)".into(), "a".repeat(440)]);
        assert_eq!(written.to_notes(), notes);
        notes.reverse();
        assert_eq!(WrittenPermission::from_notes(&notes), Some(written));
        notes.remove(1);
        assert_eq!(WrittenPermission::from_notes(&notes), None);
    }
}
