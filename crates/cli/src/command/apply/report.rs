//! Formats a plan as text and as JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use phalanx_formats::escape::escape_line;
use phalanx_gateway::objects::Change;
use phalanx_proto::secrets::mask_url;
use serde::Serialize;
use serde_json::{Value, json};

use super::namespace_plan::NamespacePlan;
use crate::resources::{Difference, ResourceChange, ResourceFile, kind_path};

#[derive(Serialize)]
struct ShownStep<'a> {
    action: &'static str,
    kind: String,
    name: String,
    changes: &'a [Difference],
    /// What changes in an object, in the words of its gateway.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    details: &'a [String],
}

pub(super) fn text(plans: &[NamespacePlan]) -> String {
    if let [only] = plans {
        return text_of(only);
    }
    let headed = |plan: &NamespacePlan| format!("namespace {}\n{}", plan.client.namespace(), text_of(plan));
    plans.iter().map(headed).collect::<Vec<_>>().join("\n\n")
}

/// The plans as JSON: a list of namespaces if the file has one, or else a single plan.
pub(super) fn json(plans: &[NamespacePlan], file: &ResourceFile, is_dry_run: bool) -> Value {
    let kept_json = |((kind, name), settings)| json!({ "kind": kind, "name": name, "settings": settings });
    let json_of = |plan: &NamespacePlan| {
        json!({
            "namespace": plan.client.namespace(),
            "dry_run": is_dry_run,
            "steps": steps(plan),
            "unchanged": plan.native.unchanged,
            "kept": kept(plan).into_iter().map(kept_json).collect::<Vec<_>>(),
            "unnamed": plan.native.unnamed,
            "of_gateways": plan.native.of_gateways,
            "refusals": plan.refusals,
        })
    };
    match plans {
        [only] if file.namespaces.is_empty() => json_of(only),
        _ => json!({ "namespaces": plans.iter().map(json_of).collect::<Vec<_>>() }),
    }
}

fn text_of(plan: &NamespacePlan) -> String {
    let mut out = String::new();
    let steps = steps(plan);
    for step in &steps {
        let sign = match step.action {
            "create" => '+',
            "update" => '~',
            _ => '-',
        };
        let _ = writeln!(out, "{sign} {} {}", step.kind, escape_line(&step.name));
        for Difference { setting, from, to } in step.changes {
            let _ = writeln!(out, "    {setting}: {from} -> {to}");
        }
        for detail in step.details {
            let _ = writeln!(out, "    {}", escape_line(detail));
        }
    }
    let mut kept = kept(plan);
    let kept_count = kept.len();
    for step in &steps {
        kept.remove(&(step.kind.clone(), step.name.clone()));
    }
    let as_declared = plan.native.unchanged.saturating_sub(kept.len());
    let _ = write!(out, "{} to change, {as_declared} as declared", steps.len());
    if kept_count > 0 {
        let _ = write!(out, ", {kept_count} with settings that the file omits");
    }
    if let count @ 1.. = plan.native.unnamed.len() {
        let _ = write!(out, ", {count} not named and kept (--prune deletes them)");
    }
    if let count @ 1.. = plan.native.of_gateways.len() {
        let _ = write!(out, ", {count} of gateways kept");
    }
    out
}

/// The keys of the settings that stay although the file omits them, by kind and name.
fn kept(plan: &NamespacePlan) -> BTreeMap<(String, String), BTreeSet<&'static str>> {
    let mut all = BTreeMap::<_, BTreeSet<_>>::new();
    for one in &plan.kept {
        all.entry((one.kind.clone(), mask_url(&one.name))).or_default().insert(one.key);
    }
    all
}

fn steps(plan: &NamespacePlan) -> Vec<ShownStep<'_>> {
    let mut steps = Vec::new();
    for step in &plan.native.steps {
        let (action, changes): (_, &[Difference]) = match step {
            ResourceChange::Create(_) => ("create", &[]),
            ResourceChange::Update { differences, .. } => ("update", differences),
            ResourceChange::Delete(_) => ("delete", &[]),
        };
        let kind = step.resource().kind().noun().to_owned();
        steps.push(ShownStep { action, kind, name: step.resource().name(), changes, details: &[] });
    }
    for step in &plan.objects {
        let (action, details): (_, &[String]) = match &step.change {
            Change::Unchanged => continue,
            Change::Created => ("create", &[]),
            Change::Updated(details) => ("update", details),
            Change::Deleted => ("delete", &[]),
        };
        let kind = kind_path(&step.id.protocol, &step.id.kind);
        steps.push(ShownStep { action, kind, name: mask_url(&step.id.name), changes: &[], details });
    }
    steps
}
