//! Compares ratios of medians with the goals of the project.

use super::table::{align_figures, format_figure, markdown_table};
use super::{Record, Summary};
use crate::system::SystemName;
use crate::workload::Workload;

/// A limit, and the side on which a value must be.
#[derive(Clone, Copy)]
enum Bound {
    AtLeast(f64),
    AtMost(f64),
}

impl Bound {
    fn is_met(self, value: f64) -> bool {
        match self {
            Self::AtLeast(bound) => value >= bound,
            Self::AtMost(bound) => value <= bound,
        }
    }

    fn text(self) -> String {
        match self {
            Self::AtLeast(bound) => format!(">= {bound}"),
            Self::AtMost(bound) => format!("<= {bound}"),
        }
    }
}

/// A goal: a figure, the bound that it must reach, and the bound that it aims at.
struct Goal {
    what: &'static str,
    figure: fn(&Summary) -> Option<f64>,
    required: Option<Bound>,
    desired: Option<Bound>,
}

use Bound::{AtLeast, AtMost};
use SystemName::{
    Nats, Phalanx, PhalanxAmqp, PhalanxPubsub, PhalanxServicebus, Rabbitmq, RabbitmqAmqp10, Redis,
};
use Workload::{Idle, W1, W2, W3, W4, W5, W6, W7};

/// Disk space that the logs of three nodes may use, MB: three times the default budget.
const WAL_MB: f64 = 3.0 * 536.870_912;
/// Disk space that may be used in addition, MB.
const DISK_BESIDE_MB: f64 = 100.0;

const GOALS: &[Goal] = &[
    Goal {
        what: "W2 throughput / RabbitMQ",
        figure: |all| all.ratio_to_peer(W2, Rabbitmq, Record::throughput_per_second),
        required: Some(AtLeast(5.0)),
        desired: Some(AtLeast(10.0)),
    },
    Goal {
        what: "W2 throughput / NATS R3 without its fsync",
        figure: |all| all.ratio_to_peer(W2, Nats, Record::throughput_per_second),
        required: Some(AtLeast(2.0)),
        desired: Some(AtLeast(5.0)),
    },
    Goal {
        what: "W2 throughput / one-node Redis stream with fsync",
        figure: |all| all.ratio_to_peer(W2, Redis, Record::throughput_per_second),
        required: Some(AtLeast(0.8)),
        desired: Some(AtLeast(1.5)),
    },
    Goal {
        what: "W3 / our own W2",
        figure: |all| all.own_ratio(W3, Record::throughput_per_second, W2, Record::throughput_per_second),
        required: Some(AtLeast(0.9)),
        desired: Some(AtLeast(1.2)),
    },
    Goal {
        what: "W1 publish p50 / RabbitMQ",
        figure: |all| all.ratio_to_peer(W1, Rabbitmq, send_p50),
        required: Some(AtMost(0.6)),
        desired: Some(AtMost(0.35)),
    },
    Goal {
        what: "W1 publish p50 / fdatasync probe",
        figure: |all| all.own_ratio(W1, send_p50, W1, |run| Some(run.probe.p50_ms)),
        required: None,
        desired: Some(AtMost(2.5)),
    },
    Goal {
        what: "W4 fill / RabbitMQ",
        figure: |all| all.ratio_to_peer(W4, Rabbitmq, |run| run.sent_per_second),
        required: Some(AtLeast(5.0)),
        desired: Some(AtLeast(10.0)),
    },
    Goal {
        what: "W4 drain / RabbitMQ",
        figure: |all| all.ratio_to_peer(W4, Rabbitmq, |run| run.consumed_per_second),
        required: Some(AtLeast(4.0)),
        desired: Some(AtLeast(8.0)),
    },
    Goal {
        what: "W2 CPU per million / RabbitMQ",
        figure: |all| all.ratio_to_peer(W2, Rabbitmq, |run| run.cpu_seconds_per_million),
        required: Some(AtMost(0.25)),
        desired: Some(AtMost(0.1)),
    },
    Goal {
        what: "W4 peak memory / RabbitMQ",
        figure: |all| all.ratio_to_peer(W4, Rabbitmq, |run| run.peak_mb),
        required: Some(AtMost(0.5)),
        desired: Some(AtMost(0.25)),
    },
    Goal {
        what: "W4 disk after draining, MB",
        figure: |all| all.median(W4, Phalanx, |run| run.disk_mb),
        required: Some(AtMost(WAL_MB + DISK_BESIDE_MB)),
        desired: None,
    },
    Goal {
        what: "W5 longest gap / RabbitMQ",
        figure: |all| all.ratio_to_peer(W5, Rabbitmq, |run| run.gap_seconds),
        required: Some(AtMost(1.5)),
        desired: Some(AtMost(0.7)),
    },
    Goal {
        what: "W6 nodes that ended",
        figure: |all| all.median(W6, Phalanx, |run| Some(run.ended_nodes as f64)),
        required: Some(AtMost(0.0)),
        desired: None,
    },
    Goal {
        what: "W6 refusals without a delay",
        figure: |all| all.median(W6, Phalanx, |run| Some(run.refused_without_delay as f64)),
        required: Some(AtMost(0.0)),
        desired: None,
    },
    Goal {
        what: "W6 accepted p99 / p99 at capacity",
        figure: |all| {
            let accepted: fn(&Record) -> _ = |run| Some(run.send_ms?.p99);
            all.own_ratio(W6, accepted, W6, |run| run.capacity_p99_ms)
        },
        required: None,
        desired: Some(AtMost(2.0)),
    },
    Goal {
        what: "W7 throughput / our own W2",
        figure: |all| all.own_ratio(W7, Record::throughput_per_second, W2, Record::throughput_per_second),
        required: Some(AtLeast(0.8)),
        desired: None,
    },
    Goal {
        what: "W7 KiB per connection",
        figure: |all| all.median(W7, Phalanx, |run| run.kib_per_connection),
        required: None,
        desired: Some(AtMost(64.0)),
    },
    Goal {
        what: "idle, % of one core, all nodes",
        figure: |all| all.median(Idle, Phalanx, |run| run.idle_core_percent),
        required: Some(AtMost(6.0)),
        desired: Some(AtMost(3.0)),
    },
    Goal {
        what: "W2 throughput through AMQP / RabbitMQ",
        figure: |all| all.amqp_ratio(W2, Record::throughput_per_second),
        required: Some(AtLeast(4.0)),
        desired: Some(AtLeast(8.0)),
    },
    Goal {
        what: "W1 publish p50 through AMQP / RabbitMQ",
        figure: |all| all.amqp_ratio(W1, send_p50),
        required: Some(AtMost(0.7)),
        desired: Some(AtMost(0.5)),
    },
    Goal {
        what: "W5 longest gap through AMQP / RabbitMQ",
        figure: |all| all.amqp_ratio(W5, |run| run.gap_seconds),
        required: Some(AtMost(0.5)),
        desired: Some(AtMost(0.2)),
    },
    Goal {
        what: "W2 throughput through Pub/Sub / our own W2",
        figure: |all| all.ratio_to_peer(W2, PhalanxPubsub, Record::throughput_per_second).map(f64::recip),
        required: Some(AtLeast(0.5)),
        desired: None,
    },
    Goal {
        what: "W2 throughput through Service Bus / RabbitMQ's AMQP 1.0",
        figure: |all| all.amqp10_ratio(W2, Record::throughput_per_second),
        required: Some(AtLeast(4.0)),
        desired: None,
    },
    Goal {
        what: "W1 publish p50 through Service Bus / RabbitMQ's AMQP 1.0",
        figure: |all| all.amqp10_ratio(W1, send_p50),
        required: Some(AtMost(0.7)),
        desired: None,
    },
];

fn send_p50(run: &Record) -> Option<f64> {
    Some(run.send_ms?.p50)
}

impl Summary {
    /// Median of Phalanx divided by that of a peer.
    fn ratio_to_peer(
        &self,
        workload: Workload,
        peer: SystemName,
        figure: fn(&Record) -> Option<f64>,
    ) -> Option<f64> {
        Some(self.median(workload, Phalanx, figure)? / self.median(workload, peer, figure)?)
    }

    /// Median of Phalanx through its AMQP gateway divided by that of RabbitMQ.
    fn amqp_ratio(&self, workload: Workload, figure: fn(&Record) -> Option<f64>) -> Option<f64> {
        Some(self.median(workload, PhalanxAmqp, figure)? / self.median(workload, Rabbitmq, figure)?)
    }

    /// Median of Phalanx through its Service Bus gateway divided by that of RabbitMQ with the same client.
    fn amqp10_ratio(&self, workload: Workload, figure: fn(&Record) -> Option<f64>) -> Option<f64> {
        Some(
            self.median(workload, PhalanxServicebus, figure)?
                / self.median(workload, RabbitmqAmqp10, figure)?,
        )
    }

    /// One median of Phalanx divided by another.
    fn own_ratio(
        &self,
        workload: Workload,
        figure: fn(&Record) -> Option<f64>,
        other: Workload,
        beneath: fn(&Record) -> Option<f64>,
    ) -> Option<f64> {
        Some(self.median(workload, Phalanx, figure)? / self.median(other, Phalanx, beneath)?)
    }
}

/// Formats a table with a row for each goal that was measured.
pub fn goals_table(summary: &Summary) -> String {
    let mut table = markdown_table();
    table.set_header(["", "measured", "must", "aim", "verdict"]);
    for goal in GOALS {
        let Some(value) = (goal.figure)(summary) else { continue };
        let text = |bound: Option<Bound>| bound.map_or_else(|| "-".to_owned(), Bound::text);
        table.add_row([
            goal.what.to_owned(),
            format_figure(Some(value)),
            text(goal.required),
            text(goal.desired),
            verdict(goal, value).to_owned(),
        ]);
    }
    align_figures(&mut table);
    table.to_string()
}

fn verdict(goal: &Goal, value: f64) -> &'static str {
    let is_met = |bound: Option<Bound>| bound.map(|bound| bound.is_met(value));
    match (is_met(goal.required), is_met(goal.desired)) {
        (Some(false), _) => "missed",
        (_, Some(true)) => "aim reached",
        (Some(true), _) => "reached",
        (None, _) => "aim missed",
    }
}

#[cfg(test)]
mod tests {
    use super::super::summary::tests::run;
    use super::*;

    #[test]
    fn ratios_are_of_medians_and_judged() {
        let runs = [(Phalanx, 60.0), (Rabbitmq, 10.0), (Nats, 40.0), (Redis, 30.0)];
        let text = goals_table(&Summary::of(runs.map(|(name, rate)| run(name, W2, rate))));
        let row = |what: &str| text.lines().find(|line| line.contains(what)).unwrap_or_default().to_owned();
        assert!(row("/ RabbitMQ").contains("6.00") && row("/ RabbitMQ").contains(" reached"), "{text}");
        assert!(row("NATS").contains("1.50") && row("NATS").contains("missed"), "{text}");
        assert!(row("Redis").contains("2.00") && row("Redis").contains("aim reached"), "{text}");
        assert_eq!(row("W1"), "", "there are no figures for it: {text}");
    }
}
