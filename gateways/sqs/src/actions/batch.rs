//! What the batch actions share: entries with ids, of which some may fail.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::wire::Input;
use crate::wire::errors::{
    ApiError, BATCH_ENTRY_IDS_NOT_DISTINCT, EMPTY_BATCH_REQUEST, INVALID_BATCH_ENTRY_ID,
    TOO_MANY_ENTRIES_IN_BATCH_REQUEST,
};
use crate::wire::input::shortened;

/// Entries of one batch.
pub(crate) const ENTRIES_MAX: usize = 10;
/// Id of an entry, characters.
const ID_CHARS_MAX: usize = 80;

/// The entries of a batch, with their ids.
///
/// # Errors
/// If there are none or too many, or an id is not valid or not unique.
pub(crate) fn read_entries(input: &mut Input, member: &str) -> Result<Vec<(String, Input)>, ApiError> {
    read_entries_with(input, member, |_| {
        "A batch entry id can only contain alphanumeric characters, hyphens and underscores. It can be at \
         most 80 letters long."
            .to_owned()
    })
}

/// Reads the entries of `PublishBatch`, whose error names the id that it rejects.
pub(crate) fn read_published_entries(input: &mut Input) -> Result<Vec<(String, Input)>, ApiError> {
    read_entries_with(input, "PublishBatchRequestEntries", |id| {
        let fault = match id.len() {
            0 => "is empty",
            1..=ID_CHARS_MAX => "contains an impermissible character",
            _ => "is too long",
        };
        format!("The Id of a batch entry in the batch request {fault}: {}", shortened(id))
    })
}

fn read_entries_with(
    input: &mut Input,
    member: &str,
    describe_invalid_id: fn(&str) -> String,
) -> Result<Vec<(String, Input)>, ApiError> {
    let entries = input.structures(member)?;
    if entries.is_empty() {
        return Err(EMPTY_BATCH_REQUEST.with("There should be at least one entry in the request."));
    }
    if entries.len() > ENTRIES_MAX {
        return Err(TOO_MANY_ENTRIES_IN_BATCH_REQUEST.with(format!(
            "Maximum number of entries per request are {ENTRIES_MAX}. You have sent {}.",
            entries.len()
        )));
    }
    let mut ids = BTreeSet::new();
    let with_ids = entries.into_iter().map(|mut entry| {
        let id = entry.text("Id")?.unwrap_or_default();
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_');
        if id.is_empty() || id.len() > ID_CHARS_MAX || !id.chars().all(is_allowed) {
            return Err(INVALID_BATCH_ENTRY_ID.with(describe_invalid_id(&id)));
        }
        if !ids.insert(id.clone()) {
            return Err(BATCH_ENTRY_IDS_NOT_DISTINCT.with(format!("Id {id} repeated.")));
        }
        Ok((id, entry))
    });
    with_ids.collect()
}

/// An entry that failed, as the response lists it.
pub(crate) fn failed(id: &str, error: &ApiError) -> Value {
    json!({
        "Id": id,
        "SenderFault": error.error.is_sender_fault(),
        "Code": error.error.code,
        "Message": error.message,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(ids: &[&str]) -> Result<Vec<String>, ApiError> {
        let entries: Vec<Value> = ids.iter().map(|id| json!({ "Id": id })).collect();
        let mut input = Input::new(json!({ "Entries": entries })).unwrap();
        read_entries(&mut input, "Entries").map(|entries| entries.into_iter().map(|(id, _)| id).collect())
    }

    #[test]
    fn a_batch_has_one_to_ten_entries_with_ids_of_their_own() {
        assert_eq!(read(&["a", "B-_9"]).unwrap(), ["a", "B-_9"]);
        assert_eq!(read(&[]).unwrap_err().error, EMPTY_BATCH_REQUEST);
        assert_eq!(read(&["a"; 11]).unwrap_err().error, TOO_MANY_ENTRIES_IN_BATCH_REQUEST);
        assert_eq!(read(&["a", "a"]).unwrap_err().error, BATCH_ENTRY_IDS_NOT_DISTINCT);
        for bad in ["", "a:b", "ä", &"x".repeat(81)] {
            assert_eq!(read(&[bad]).unwrap_err().error, INVALID_BATCH_ENTRY_ID, "{bad}");
        }
    }
}
