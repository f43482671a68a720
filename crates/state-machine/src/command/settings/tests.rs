//! The rules cover every stored field, and defaults and limits are filled in.

use phalanx_levels::LEVEL;
use prost::Message as _;
use prost::encoding::{message, string, uint64};

use super::*;

/// For each stored field, settings that have only that one, and its number.
fn samples() -> impl Iterator<Item = (u32, QueueSettings)> {
    (1..256).filter_map(|number| {
        let mut forms = [Vec::new(), Vec::new(), Vec::new()];
        uint64::encode(number, &1, &mut forms[0]);
        string::encode(number, &"x".to_owned(), &mut forms[1]);
        message::encode(number, &Backoff { delay_ms: 1, ..Backoff::default() }, &mut forms[2]);
        let sample = forms.iter().find_map(|form| QueueSettings::decode(form.as_slice()).ok())?;
        // The catalog sets the uid, together with the name.
        (sample != QueueSettings::default() && sample.dead_letter_uid == 0).then_some((number, sample))
    })
}

#[test]
fn every_stored_setting_has_one_rule() {
    assert_eq!(samples().count(), SETTING_RULES.len());
    for (number, sample) in samples() {
        let rules: Vec<_> = SETTING_RULES.iter().filter(|rule| (rule.value)(&sample) != 0).collect();
        let [rule] = rules[..] else { panic!("field {number} has the rules {rules:?}") };
        let is_kept = sample.clone().with_fixed_of(&QueueSettings::default()) != sample;
        assert_eq!(is_kept, rule.is_fixed, "{} in `with_fixed_of`", rule.name);
    }
}

#[test]
fn a_newer_setting_stands_at_the_end_and_names_its_feature_level() {
    let (first, newer) = SETTING_RULES.split_at(RULES_HASHED_IN_GROUPS);
    assert_eq!(first.last().unwrap().name, "fair_by");
    for rule in newer {
        // Level 9 was the newest when the first rules were all that there was.
        assert!((9..=LEVEL).contains(&rule.level), "{} has level {}", rule.name, rule.level);
    }
}

#[test]
fn a_setting_enters_the_hash_only_if_it_is_set_and_each_in_its_own_way() {
    assert_eq!(QueueSettings::default().hash_by(SETTING_RULES), 0);
    let hashes: std::collections::BTreeSet<u64> =
        samples().map(|(_, sample)| sample.hash_by(SETTING_RULES)).collect();
    assert_eq!(hashes.len(), SETTING_RULES.len());
    assert!(!hashes.contains(&0));
}

#[test]
fn settings_that_say_nothing_get_the_documented_defaults() {
    let resolved = QueueSettings::default().resolved();
    assert_eq!(resolved.lease_ms, 30_000);
    assert_eq!(resolved.length_max, 10_000_000);
    assert_eq!(resolved.resume_ms, 10_000);
    assert_eq!(resolved.resolved(), resolved, "resolving twice changes nothing");
}

#[test]
fn absurd_settings_are_cut_to_their_limits() {
    let backoff = Backoff { delay_ms: u64::MAX, growth: 9, delay_max_ms: u64::MAX, jitter_percent: 101 };
    let mut absurd = QueueSettings { backoff: Some(backoff), ..QueueSettings::default() };
    for (number, _) in samples() {
        let mut field = Vec::new();
        uint64::encode(number, &u64::MAX, &mut field);
        // Fields that are no numbers stay as they are.
        let mut more = absurd.clone();
        if more.merge(field.as_slice()).is_ok() {
            absurd = more;
        }
    }
    let resolved = absurd.resolved();
    for rule in SETTING_RULES.iter().filter(|rule| rule.max < u64::MAX) {
        assert_eq!((rule.value)(&resolved), rule.max, "{} in `resolved`", rule.name);
    }
    assert!(resolved.strict);
    let longest =
        Backoff { delay_ms: LEASE_MAX_MS, growth: 0, delay_max_ms: LEASE_MAX_MS, jitter_percent: 100 };
    assert_eq!(resolved.backoff, Some(longest));
}
