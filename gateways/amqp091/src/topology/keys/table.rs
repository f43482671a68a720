//! Every argument and policy key that has a meaning in RabbitMQ, and its effect in Phalanx.

use phalanx_gateway::SettingEffect::{AsInOriginal, Different, Irrelevant, Own, Refused};

use super::Keys;
use super::Place::{Binding, Consumer, Exchange, Policy, Queue, QuorumQueue, Stream, StreamConsumer};

const SEE_DIFFERENCES: &str = "see [what differs](#what-differs)";

pub(super) const TABLE: &[Keys] = &[
    Keys { names: &["message-ttl"], places: &[Queue, Policy], effect: Different(SEE_DIFFERENCES) },
    Keys {
        names: &["expires"],
        places: &[Queue, Policy],
        effect: Different(
            "see [what differs](#what-differs). It is at least one second for a queue that gets it below \
             feature level 11",
        ),
    },
    Keys {
        names: &["max-length", "max-length-bytes"],
        places: &[Queue, Policy],
        effect: Different("0 counts as 1 in a partitioned queue. See [length limits](#length-limits)"),
    },
    Keys { names: &["overflow"], places: &[Queue, Policy], effect: Different(SEE_DIFFERENCES) },
    Keys {
        names: &["dead-letter-exchange", "dead-letter-routing-key"],
        places: &[Queue, Policy],
        effect: AsInOriginal,
    },
    Keys {
        names: &["dead-letter-strategy"],
        places: &[QuorumQueue, Policy],
        effect: Different(SEE_DIFFERENCES),
    },
    Keys {
        names: &["delivery-limit"],
        places: &[QuorumQueue, Policy],
        effect: Different("see [what differs](#what-differs). The default is 20"),
    },
    Keys {
        names: &["delayed-retry-type", "delayed-retry-min", "delayed-retry-max"],
        places: &[Queue, Policy],
        effect: Different("see [delayed retry](#delayed-retry)"),
    },
    Keys { names: &["consumer-timeout"], places: &[Queue, Policy], effect: AsInOriginal },
    Keys { names: &["queue-type"], places: &[Queue, Stream], effect: AsInOriginal },
    Keys { names: &["max-priority"], places: &[Queue], effect: Different("see [priorities](#priorities)") },
    Keys { names: &["single-active-consumer"], places: &[Queue], effect: Different(SEE_DIFFERENCES) },
    Keys {
        names: &["phalanx-parts"],
        places: &[Queue],
        effect: Own("only in Phalanx: creates a [partitioned queue](../guide/partitioned-queues.md)"),
    },
    Keys { names: &["message-deduplication"], places: &[Queue], effect: AsInOriginal },
    Keys {
        names: &["queue-mode", "queue-version", "max-in-memory-length", "max-in-memory-bytes"],
        places: &[Queue, Policy],
        effect: Irrelevant("all messages are on disk, and nodes bound their memory"),
    },
    Keys {
        names: &["queue-leader-locator", "queue-master-locator", "initial-cluster-size"],
        places: &[Queue, Policy],
        effect: Irrelevant("the cluster places replicas and leaders"),
    },
    Keys {
        names: &["quorum-initial-group-size", "quorum-target-group-size"],
        places: &[Queue],
        effect: Irrelevant("a queue has the replicas of its shard"),
    },
    Keys {
        names: &[
            "target-group-size",
            "ha-mode",
            "ha-params",
            "ha-sync-mode",
            "ha-sync-batch-size",
            "ha-promote-on-shutdown",
            "ha-promote-on-failure",
        ],
        places: &[Policy],
        effect: Irrelevant("a queue has the replicas of its shard"),
    },
    Keys {
        names: &["max-age", "max-length-bytes"],
        places: &[Stream, Policy],
        effect: Different("[retention](rabbitmq-streams.md#retention) is exact"),
    },
    Keys {
        names: &["stream-max-segment-size-bytes", "stream-filter-size-bytes"],
        places: &[Stream, Policy],
        effect: Irrelevant("retention and filters go by single messages"),
    },
    Keys {
        names: &["max-age", "stream-max-segment-size-bytes"],
        places: &[Queue],
        effect: Refused("it is only for streams"),
    },
    Keys {
        names: &["federation-upstream", "federation-upstream-set", "federation-upstream-pattern"],
        places: &[Policy],
        effect: Irrelevant("there is no federation, and the console and `check queues` warn of the policy"),
    },
    Keys { names: &["alternate-exchange"], places: &[Exchange, Policy], effect: AsInOriginal },
    Keys { names: &["x-delayed-type"], places: &[Exchange], effect: AsInOriginal },
    Keys { names: &["hash-header", "hash-property"], places: &[Exchange], effect: AsInOriginal },
    Keys { names: &["x-match"], places: &[Binding], effect: AsInOriginal },
    Keys { names: &["x-priority"], places: &[Consumer], effect: AsInOriginal },
    Keys {
        names: &["x-cancel-on-ha-failover"],
        places: &[Consumer],
        effect: Irrelevant("consumers keep their messages when a leader fails"),
    },
    Keys {
        names: &["x-stream-offset", "x-stream-filter", "x-stream-match-unfiltered"],
        places: &[StreamConsumer],
        effect: Different("see [reading a stream](rabbitmq-streams.md#read-a-stream)"),
    },
    Keys {
        names: &["x-stream-offset", "x-stream-filter", "x-stream-match-unfiltered"],
        places: &[Consumer],
        effect: Refused("it is only for streams"),
    },
    Keys {
        names: &["x-priority"],
        places: &[StreamConsumer],
        effect: Refused("each consumer gets all messages"),
    },
];
