//! `phalanx policy`: settings for all queues whose names match a pattern.

use phalanx_client::{AppliedPolicy, Extended, Policy, QueueSettings};
use phalanx_formats::settings::SettingValues;
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::args::{CommonArgs, OutputFormat, PolicyArgs, PolicyCommand};
use crate::command::connect;
use crate::terminal::output::{Outcome, show, table};

/// A policy, as `--output json` shows it.
#[derive(Serialize)]
struct PolicyJson<'a> {
    name: &'a str,
    pattern: &'a str,
    precedence: u32,
    settings: Map<String, Value>,
}

impl<'a> PolicyJson<'a> {
    fn of(policy: &'a Extended<Policy>) -> Self {
        Self {
            name: &policy.name,
            pattern: &policy.pattern,
            precedence: policy.precedence,
            settings: explicit_settings(&policy.settings()),
        }
    }
}

/// A policy that applies to a queue, as `--output json` shows it.
#[derive(Serialize)]
pub struct AppliedJson {
    name: String,
    precedence: u32,
    settings: Map<String, Value>,
}

impl AppliedJson {
    /// Converts a policy that applies to a queue.
    pub fn of(policy: &Extended<AppliedPolicy>) -> Self {
        let settings = explicit_settings(&policy.settings());
        Self { name: policy.name.clone(), precedence: policy.precedence, settings }
    }
}

/// Runs `phalanx policy ...`.
pub async fn run(command: PolicyCommand, common: &CommonArgs) -> Outcome {
    let admin = connect(common).await?.admin();
    match command {
        PolicyCommand::Put(args) => {
            let PolicyArgs { name, pattern, precedence, settings } = *args;
            let settings = settings.applied_to(Extended::default());
            let policy = settings.map(|settings| Policy {
                name: name.clone(),
                pattern: pattern.clone(),
                precedence,
                settings,
            });
            admin.extended().put_policy(policy).await?;
            show(common.output, &json!({ "policy": name, "pattern": pattern }), || {
                format!("policy {name} holds for queues {pattern}")
            })
        }
        PolicyCommand::List => list(&admin.extended().policies().await?, common.output),
        PolicyCommand::Delete { name } => {
            admin.delete_policy(&name).await?;
            show(common.output, &json!({ "deleted": name }), || format!("policy {name} is deleted"))
        }
    }
}

fn list(policies: &[Extended<Policy>], output: OutputFormat) -> Outcome {
    let rows: Vec<PolicyJson<'_>> = policies.iter().map(PolicyJson::of).collect();
    show(output, &rows, || {
        if rows.is_empty() {
            return "no policies; `phalanx policy put NAME PATTERN` makes one".to_owned();
        }
        let cells = |row: &PolicyJson<'_>| {
            vec![row.name.to_owned(), row.pattern.to_owned(), row.precedence.to_string(), text(&row.settings)]
        };
        table(&["policy", "queues", "precedence", "settings"], rows.iter().map(cells).collect())
    })
}

/// The line of `queue info` for a policy.
pub fn applied(policy: &Extended<AppliedPolicy>) -> String {
    let settings = explicit_settings(&policy.settings());
    let what = if settings.is_empty() { "nothing".to_owned() } else { text(&settings) };
    format!("policy {} (precedence {}) sets {what}", policy.name, policy.precedence)
}

/// Settings that are set, by name, in the form of a file.
fn explicit_settings(settings: &Extended<QueueSettings>) -> Map<String, Value> {
    let values = SettingValues::of(settings);
    values.iter().map(|(setting, value)| (setting.key.to_owned(), json!(value))).collect()
}

fn text(settings: &Map<String, Value>) -> String {
    let one = |(name, value): (&String, &Value)| match value {
        Value::String(text) => format!("{name} {text}"),
        Value::Bool(true) => name.clone(),
        other => format!("{name} {other}"),
    };
    settings.iter().map(one).collect::<Vec<_>>().join(", ")
}
