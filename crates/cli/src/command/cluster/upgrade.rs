//! `phalanx cluster upgrade`: shows what a higher feature level changes, and raises the level (ADR 0087).

use std::io::{IsTerminal as _, stdin};
use std::time::Duration;

use phalanx_client::{Client, Error, NodeReport, Upgrade};
use phalanx_formats::escape::escape_line;
use phalanx_gateway::upgrade::LevelStep;
use phalanx_host::PROTOCOLS;
use phalanx_levels::Feature;
use phalanx_operator::cluster::ClusterView;
use serde::Serialize;

use super::access::RuleJson;
use super::node_list;
use crate::args::CommonArgs;
use crate::command::connect;
use crate::command::queue::confirm;
use crate::terminal::output::{Failure, Outcome, is_attended, note, show};

/// Longest time for reading the objects of all namespaces.
const PREVIEW_WAIT_MAX: Duration = Duration::from_secs(120);
/// What a level changes for programs that use none of its features.
const GENERAL_CHANGES: &[(Feature, &str)] = &[
    (Feature::Suspects, "a delivery counts as an attempt only if it is known to have begun"),
    (
        Feature::AutoBalance,
        "replicas and leaders are spread automatically, so an uneven cluster begins to copy",
    ),
    (
        Feature::DeliverySettings,
        "RabbitMQ: length limits count only ready messages, and quorum queues mix their priorities",
    ),
    (
        Feature::IdMemory,
        "remembered ids and group states are bounded by their queue's size and the nodes' memory",
    ),
    (Feature::Ends, "a subscription's backlog keeps its time to live, and also expires without consumers"),
    (
        Feature::ObjectRules,
        "access rules also cover what clients call by their names, and denials bind administrators",
    ),
    (
        Feature::NamedTargets,
        "SQS, Service Bus, IBM MQ: messages for a deleted target move on to a new one of its name",
    ),
    (
        Feature::Markers,
        "Kafka: read_uncommitted also gets open and aborted records; reading settings needs a permission",
    ),
    (Feature::DedupOptions, "RabbitMQ: a deduplication id counts while its message waits"),
    (
        Feature::Regions,
        "SQS: FIFO queues count every receive; new queues and topics exist only in their region",
    ),
    (
        Feature::Ends,
        "Pub/Sub: retries without a policy come at once; no subscription expires before its retention",
    ),
    (
        Feature::FilterOptions,
        "Service Bus, JMS: rules and selectors calculate with doubles; newly deferred messages can expire",
    ),
    (
        Feature::AnyCreator,
        "JMS: a durable subscriber that returns as another user needs a rule for its subscription",
    ),
    (
        Feature::FinishedTransfers,
        "a deleted queue first delivers the messages that are on their way out; targets forget it then",
    ),
    (
        Feature::Forgetting,
        "producers, consumers, states and schedules count against the memory; idle producers give way",
    ),
];

/// In a dry run, `feature_level` is the level that the cluster would get.
#[derive(Default, Serialize)]
struct UpgradeJson {
    feature_level: u32,
    newest_level: u32,
    older_nodes: Vec<u64>,
    /// `None`: it could not be read.
    previous_level: Option<u32>,
    dry_run: bool,
    changes: Vec<&'static str>,
    objects: Vec<UpgradedObjectJson>,
    /// Why `changes` and `objects` may be incomplete.
    gaps: Vec<String>,
}

#[derive(Serialize)]
struct UpgradedObjectJson {
    protocol: &'static str,
    namespace: String,
    object: String,
    text: String,
    dormant: bool,
    blocking: bool,
}

pub(super) async fn run(dry_run: bool, yes: bool, common: &CommonArgs) -> Outcome {
    let client = connect(common).await?;
    let mut json = match UpgradeJson::preview(&client, dry_run).await {
        // A script may have permission to upgrade, and no other. The node makes its own checks.
        Err(failure) if !dry_run => UpgradeJson { gaps: vec![failure.message], ..UpgradeJson::default() },
        preview => preview?,
    };
    let mut lines = json.lines();
    // Nodes of this version reject the upgrade too, but all nodes may be older.
    if json.objects.iter().any(|object| object.blocking) {
        json.feature_level = json.previous_level.unwrap_or_default();
        show(common.output, &json, || lines.join("\n"))?;
        return Err(Failure::new(
            "nothing was changed, because older nodes would delete or refuse records: first upgrade all \
             nodes to this version",
        ));
    }
    if dry_run {
        lines.push(format!("nothing was changed: the cluster would be at {}", json.level_text()));
        show(common.output, &json, || lines.join("\n"))?;
        return if json.gaps.is_empty() { Ok(()) } else { Err(Failure::new("the preview is incomplete")) };
    }
    lines.iter().for_each(|line| note(line));
    let may_change_objects = !json.gaps.is_empty() || json.objects.iter().any(|object| !object.dormant);
    if may_change_objects && stdin().is_terminal() && is_attended() {
        confirm(yes, "Upgrade? There is no way back.")?;
    }
    let Upgrade { feature_level, newest_level, older_nodes } = client.admin().upgrade().await?;
    json = UpgradeJson { feature_level, newest_level, older_nodes, ..json };
    show(common.output, &json, || format!("the cluster is at {}", json.level_text()))
}

impl UpgradeJson {
    async fn preview(client: &Client, dry_run: bool) -> Result<Self, Failure> {
        let ClusterView { status, reports } = ClusterView::take(&client.admin()).await?;
        if let Some(silent) = status.nodes.iter().find(|row| !reports.contains_key(&row.node)) {
            return Err(Failure::new(format!("node {} does not answer", silent.node)));
        }
        let from = status.feature_level;
        let to = reports.values().map(newest_level_of).min().unwrap_or(from).max(from);
        let step = LevelStep { from, to };
        let newest_level = reports.values().map(newest_level_of).fold(to, u32::max);
        let older = reports.values().filter(|report| newest_level_of(report) < newest_level);
        let changes = GENERAL_CHANGES.iter().filter(|(feature, _)| step.reaches(*feature));
        let mut json = Self {
            feature_level: to,
            newest_level,
            older_nodes: older.map(|report| report.status.node).collect(),
            previous_level: Some(from),
            dry_run,
            changes: changes.map(|(_, text)| *text).collect(),
            ..Self::default()
        };
        if from < to && GENERAL_CHANGES.iter().all(|(feature, _)| feature.level() < to) {
            json.gaps.push(format!("this program does not know level {to}: use the nodes' version"));
        }
        if dry_run || from < to {
            let read = tokio::time::timeout(PREVIEW_WAIT_MAX, json.add_objects(client, step)).await;
            json.gaps.extend(read.err().map(|_| "reading all objects took too long".to_owned()));
        }
        Ok(json)
    }

    async fn add_rules(&mut self, client: &Client) {
        match client.admin().access_warnings().await {
            Ok(warnings) => {
                for warning in warnings.into_iter().filter(|warning| warning.awaits_upgrade) {
                    self.objects.push(UpgradedObjectJson {
                        protocol: "access",
                        namespace: warning.rule.namespace.clone().unwrap_or_else(|| "*".to_owned()),
                        object: warning.entry,
                        text: format!("`{}`: {}", RuleJson::from(warning.rule).text(), warning.text),
                        dormant: false,
                        blocking: false,
                    });
                }
            }
            Err(Error::Denied { .. }) => {
                self.gaps.push("access rules: reading them needs `cluster`".to_owned())
            }
            Err(error) => self.gaps.push(format!("access rules: {error}")),
        }
    }

    async fn add_objects(&mut self, client: &Client, step: LevelStep) {
        if step.reaches(Feature::ObjectRules) || step.reaches(Feature::Declarations) {
            self.add_rules(client).await;
        }
        let namespaces = client.admin().list_namespaces().await.unwrap_or_else(|error| {
            self.gaps.push(format!("namespaces: {error}"));
            Vec::new()
        });
        for namespace in namespaces {
            for protocol in PROTOCOLS.0 {
                match (protocol.preview_upgrade)(client.in_namespace(&namespace), step).await {
                    Ok(notes) => self.objects.extend(notes.into_iter().map(|one| UpgradedObjectJson {
                        protocol: protocol.name,
                        namespace: namespace.clone(),
                        object: one.object,
                        text: one.text,
                        dormant: one.is_dormant,
                        blocking: one.is_blocking,
                    })),
                    // A cluster without records has no objects that need them.
                    Err(error) if error.needs_feature_level() => {}
                    Err(error) => self.gaps.push(format!("{} in {namespace}: {error}", protocol.name)),
                }
            }
        }
    }

    fn lines(&self) -> Vec<String> {
        let objects = |dormant: bool| -> Vec<String> {
            let chosen = self.objects.iter().filter(|one| one.dormant == dormant);
            chosen
                .map(|one| format!("{} {} in {}: {}", one.protocol, one.object, one.namespace, one.text))
                .collect()
        };
        let general: Vec<String> = self.changes.iter().map(|text| (*text).to_owned()).collect();
        let mut lines = Vec::new();
        for (heading, items) in [
            ("The main changes (docs/operating/upgrading.md has all):", general),
            ("Objects that change:", objects(false)),
            ("Stored settings that stay without effect:", objects(true)),
            ("Not checked:", self.gaps.clone()),
        ] {
            lines.extend((!items.is_empty()).then(|| heading.to_owned()));
            lines.extend(items.iter().map(|item| format!("  {}", escape_line(item))));
        }
        lines
    }

    fn level_text(&self) -> String {
        let Self { feature_level, newest_level, older_nodes, .. } = self;
        if feature_level == newest_level {
            return format!("feature level {feature_level}, the newest that its nodes know");
        }
        format!(
            "feature level {feature_level}; for level {newest_level} these nodes need the newer version: {}",
            node_list(older_nodes)
        )
    }
}

/// The newest feature level that a node supports. Three releases do not report it, and are recognized by what
/// else they report.
fn newest_level_of(report: &NodeReport) -> u32 {
    match report.newest_level {
        Some(level) => level,
        None if !report.status.version.starts_with("0.1.") => 9,
        None if report.status.resources.is_some() => 8,
        None => 2,
    }
}
