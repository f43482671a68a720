//! Random rules against a model that is told the names of each object, and parses none.

use std::collections::BTreeSet;

use phalanx_state_machine::catalog::client_names::NameMarks;
use phalanx_state_machine::command::QueueKind::{Queue, Subscription, Topic};
use phalanx_state_machine::command::{Access, AccessRule, QueueKind};
use proptest::prelude::*;

use super::ADMINISTRATOR;
use super::object_index::IndexedRow;
use super::table::AccessTable;
use crate::auth::authorize::{Action, Target};

const ANN: &str = "user:ann";
const OPS: &str = "cert:ops";
const ACTIONS: [(Action, u32); 6] = [
    (Action::Send, AccessRule::SEND),
    (Action::Receive, AccessRule::RECEIVE),
    (Action::Browse, AccessRule::BROWSE),
    (Action::Manage, AccessRule::MANAGE),
    (Action::Observe, AccessRule::OBSERVE),
    (Action::Subscribe, AccessRule::SUBSCRIBE),
];

/// The stored name, the name that clients use, and the kind.
type ModelObject = (&'static str, &'static str, QueueKind);

const OBJECTS: [ModelObject; 10] = [
    ("pay", "pay", Queue),
    ("pay~0", "pay", Topic),
    ("pay.topic", "pay", Topic),
    ("/pay", "pay", Subscription),
    ("payroll~0", "payroll", Topic),
    ("/snapshot:payroll", "payroll", Subscription),
    ("bonus", "Bonus", Queue),
    ("events/bill", "Events/Subscriptions/Bill", Subscription),
    // These two only look like objects of gateways.
    ("pay~7", "pay~7", Queue),
    ("payroll.topic", "payroll.topic", Queue),
];

fn rule(deny: bool, actions: u32, name: &str) -> AccessRule {
    let queue = name.trim_end_matches('*').to_owned();
    AccessRule { deny, actions, namespace: String::new(), queue, is_prefix: name.ends_with('*') }
}

/// `objects` are in the order of their creation.
fn table(rules: &[AccessRule], objects: &[ModelObject]) -> AccessTable {
    let (own, shared) = rules.split_at(rules.len().div_ceil(2));
    let mut entries = vec![Access { name: "role:r".into(), rules: shared.to_vec(), ..Access::default() }];
    for name in [ANN, OPS, ADMINISTRATOR] {
        entries.push(Access {
            name: name.into(),
            rules: own.to_vec(),
            roles: vec!["role:r".into()],
            ..Access::default()
        });
    }
    let mut table =
        AccessTable::new(entries.iter(), &BTreeSet::from([OPS.to_owned(), ADMINISTRATOR.to_owned()]));
    table.has_object_rules = true;
    for (&(stored, called, kind), uid) in objects.iter().zip(1..) {
        let marks = NameMarks {
            kind,
            is_partition: stored.ends_with("~0"),
            is_entity: called.contains(char::is_uppercase),
        };
        table.objects.write().insert(&IndexedRow { uid, namespace: "n".into(), name: stored.into(), marks });
    }
    table
}

fn on(name: &str) -> Target<'_> {
    Target::Queue { namespace: "n", name }
}

/// The object that a name stands for.
fn holder(objects: &[ModelObject], name: &str) -> Option<&'static str> {
    let stored = objects.iter().find(|object| object.0 == name);
    stored.or_else(|| objects.iter().find(|object| object.1 == name)).map(|object| object.0)
}

fn model(rules: &[AccessRule], objects: &[ModelObject], who: &str, bit: u32, object: ModelObject) -> bool {
    let (stored, called, _) = object;
    let covers = |rule: &AccessRule| {
        let has =
            |name: &str| if rule.is_prefix { name.starts_with(&rule.queue) } else { name == rule.queue };
        let is_meant = rule.deny || rule.is_prefix || holder(objects, called).is_none_or(|one| one == stored);
        rule.namespace != "other" && (has(stored) || has(called) && is_meant)
    };
    let says = |deny: bool, bit: u32| {
        rules.iter().any(|rule| rule.deny == deny && rule.actions & bit != 0 && covers(rule))
    };
    let may = |bit: u32| !says(true, bit) && (says(false, bit) || who == OPS && bit != AccessRule::SUBSCRIBE);
    let is_given = match bit {
        AccessRule::OBSERVE => ACTIONS.iter().any(|(_, any)| may(*any)),
        AccessRule::SUBSCRIBE => {
            may(AccessRule::MANAGE)
                || may(AccessRule::RECEIVE) && (may(AccessRule::BROWSE) || stored.ends_with(".topic"))
                || may(bit) && !says(true, AccessRule::RECEIVE | AccessRule::BROWSE)
        }
        _ => may(bit),
    };
    is_given && !says(true, bit)
}

fn any_rule() -> impl Strategy<Value = AccessRule> {
    let prefixes = ["*", "pay*", "payr*", "pay~*", "/*", "Bon*", "Events/Subscriptions/*", "events/*"];
    let names: Vec<&str> =
        OBJECTS.into_iter().flat_map(|object| [object.0, object.1]).chain(prefixes).collect();
    let namespaces = prop::sample::select(vec!["", "n", "other"]);
    (prop::bool::weighted(0.3), 1..128_u32, prop::sample::select(names), namespaces).prop_map(
        |(deny, actions, name, namespace)| AccessRule {
            namespace: namespace.into(),
            ..rule(deny, actions & !AccessRule::CLUSTER, name)
        },
    )
}

proptest! {
    #[test]
    fn calls_and_checks_decide_as_the_model_does(
        rules in prop::collection::vec(any_rule(), 0..8),
        objects in prop::sample::subsequence(OBJECTS.to_vec(), 0..=OBJECTS.len()).prop_shuffle(),
        who in prop::sample::select(vec![ANN, OPS]),
    ) {
        let table = table(&rules, &objects);
        // The objects of gateways are also asked about before they exist.
        for object in OBJECTS.into_iter().filter(|object| object.0 != object.1 || objects.contains(object)) {
            for (action, bit) in ACTIONS {
                let expected = model(&rules, &objects, who, bit, object);
                let is_allowed = table.allows(who, action, &on(object.0));
                prop_assert_eq!(is_allowed, expected, "{:?} {:?}", action, object);
                let typed = if holder(&objects, object.1) == Some(object.0) { object.1 } else { object.0 };
                let decision = table.decide_by_name(who, action, "n", typed);
                prop_assert_eq!(decision.is_allowed, expected, "check {:?} {}", action, typed);
            }
        }
    }
}

#[test]
fn a_name_reaches_its_objects_only_when_all_nodes_know_them() {
    for (ruled, stored, is_opened, is_closed) in [
        ("g", "~kafka.group.g", true, true),
        ("g*", "~kafka.transaction.g1", true, true),
        ("sports/*", "topic:sports/a", true, true),
        ("t.fifo", "t+scope-eu.fifo.topic", true, true),
        ("t", "t.topic/backlog", false, true),
        ("Q/$DeadLetterQueue", "q/$deadletterqueue", true, true),
        ("Q", "q/$deadletterqueue", true, true),
        ("~kafka.topic.*", "t~3", true, true),
        ("~kafka.topic.*", "news", true, true),
        ("~kafka.topic.*", "plain", false, false),
        ("~kafka*", "t~3", false, false),
        ("T*", "t~3", false, false),
        ("Plain", "plain", false, true),
        ("a*", "/amqp.client:name.0123", false, true),
    ] {
        for is_upgraded in [false, true] {
            let receives = |rules: &[AccessRule]| {
                let mut table = table(rules, &[("plain", "plain", Queue), ("news", "news", Topic)]);
                table.has_object_rules = is_upgraded;
                table.allows(ANN, Action::Receive, &on(stored))
            };
            let receive = |deny, name| rule(deny, AccessRule::RECEIVE, name);
            assert_eq!(receives(&[receive(false, ruled)]), is_opened && is_upgraded, "{ruled} {stored}");
            assert_ne!(
                receives(&[receive(false, "*"), receive(true, ruled)]),
                is_closed && is_upgraded,
                "{ruled} {stored}"
            );
        }
    }
}

#[test]
fn an_allowance_for_a_topic_opens_no_group_and_no_exchange() {
    let manage = |name| rule(false, AccessRule::MANAGE, name);
    let table = table(&[manage("t"), manage("t~*"), manage("u*")], &[]);
    for group in ["~kafka.group.t", "~kafka.group.u"] {
        assert!(!table.allows(ANN, Action::Manage, &on(group)), "{group}");
    }
    assert!(table.allows(ANN, Action::Manage, &on("t.topic")));
    assert!(!table.allows_literally(ANN, Action::Manage, &on("t.topic")));
}

#[test]
fn a_denial_binds_administrators_and_one_of_them_can_always_undo_it() {
    let mut table = table(&[rule(true, AccessRule::ALL, "*")], &[]);
    let manages = |who| [on("q"), Target::Cluster].map(|target| table.allows(who, Action::Manage, &target));
    assert_eq!([manages(OPS), manages(ADMINISTRATOR)], [[false, false], [false, true]]);
    table.has_object_rules = false;
    assert!(table.allows(OPS, Action::Manage, &Target::Cluster), "it must be able to finish the upgrade");
}
