use bytes::Bytes;

use super::*;

const SAMPLE: &str = include_str!("../../tests/clients/Config.json");

fn meaning(bytes: &[u8]) -> Vec<(String, Bytes)> {
    let definitions = parse(bytes).unwrap().definitions.into_iter();
    definitions.map(|one| (one.path.to_string(), one.annotations[DIGEST_ANNOTATION].clone())).collect()
}

#[test]
fn a_file_means_the_same_however_it_was_saved() {
    let expected = meaning(SAMPLE.as_bytes());
    assert_eq!(expected.len(), 5);
    let marked = format!("\u{FEFF}{SAMPLE}");
    for saved in [
        marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        marked.replace('\n', " // a note\r\n").into_bytes(),
        SAMPLE
            .replace("\"Name\"", "\"//\": 1, \"name\"")
            .replace("LockDuration", "lockduration")
            .into_bytes(),
        SAMPLE.replace("true }", "\"True\", \"Status\": null, }").replace(": 3", ": \"3\"").into_bytes(),
        SAMPLE.replace("PT20S", "00:00:20").replace("Label", "Subject").into_bytes(),
        SAMPLE
            .replace(r#""MaxDeliveryCount": 3,"#, "")
            .replace(r#""billing","#, r#""billing", "MaxDeliveryCount": 3, "LockDuration": "PT9S","#)
            .into_bytes(),
    ] {
        assert_eq!(meaning(&saved), expected);
    }
}

#[test]
fn a_mistake_is_refused_with_its_place_and_cause() {
    for (good, bad, cause) in [
        ("PT20S", "20", "queue 'billing': The value for 'LockDuration' must be a duration"),
        ("LockDuration", "LockTime", "queue 'billing': A queue has no property 'LockTime'"),
        ("Queues", "Queus", "no key 'Queus'"),
        ("billing", "INTAKE", "declared twice"),
        ("\"Name\": \"all\"", "", "A subscription of topic 'Orders' has no Name"),
        ("\"Sql\"", "\"Correlation\"", "chosen': rule 'large': FilterType"),
        ("amount > 100", "amount >", "'large'"),
        ("\"sbemulatorns\",", "\"sbemulatorns\"", "line 6"),
        ("Namespaces", "Spaces", "one namespace, not 0"),
    ] {
        let error = parse(SAMPLE.replace(good, bad).as_bytes()).err().unwrap().to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn a_declaration_keeps_the_digest_that_it_had_at_level_9() {
    let stored = include_str!("../../tests/stored/declaration-9.json");
    let stored: serde_json::Value = serde_json::from_str(stored).unwrap();
    assert_eq!(meaning(SAMPLE.as_bytes())[1].1, stored[DIGEST_ANNOTATION].as_str().unwrap());
}
