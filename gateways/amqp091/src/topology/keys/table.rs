//! Every argument and policy key that RabbitMQ gives a meaning, and what it does here.

use super::Effect::{Differs, Needless, Refused, Same};
use super::Keys;
use super::Place::{Binding, Consumer, Exchange, Policy, Queue, QuorumQueue};

pub(super) const TABLE: &[Keys] = &[
    Keys {
        names: &["message-ttl"],
        places: &[Queue, Policy],
        effect: Differs,
        note: "0 counts as 1 ms. A new policy applies to later messages.",
    },
    Keys {
        names: &["expires"],
        places: &[Queue, Policy],
        effect: Differs,
        note: "It is at least a second. With more than 365 days the queue never expires.",
    },
    Keys {
        names: &["max-length", "max-length-bytes"],
        places: &[Queue, Policy],
        effect: Differs,
        note: "0 counts as 1. See [length limits](rabbitmq.md#length-limits).",
    },
    Keys {
        names: &["overflow"],
        places: &[Queue, Policy],
        effect: Differs,
        note: "Quorum queues act like classic ones. In RabbitMQ they refuse later, and take \
               `reject-publish-dlx` for `drop-head`. A commit that is rolled back makes no dead letters.",
    },
    Keys {
        names: &["dead-letter-exchange", "dead-letter-routing-key"],
        places: &[Queue, Policy],
        effect: Same,
        note: "See [dead letters](rabbitmq.md#dead-letters).",
    },
    Keys {
        names: &["dead-letter-strategy"],
        places: &[QuorumQueue, Policy],
        effect: Differs,
        note: "Dead letters that wait do not count in the queue's limits.",
    },
    Keys {
        names: &["delivery-limit"],
        places: &[QuorumQueue, Policy],
        effect: Differs,
        note: "20 by default, as in RabbitMQ 4. Without a dead-letter exchange the message is then \
               [parked](../guide/retries-and-leases.md#parked-messages), not dropped; the management API \
               counts it in `messages_parked`.",
    },
    Keys {
        names: &["consumer-timeout"],
        places: &[Queue, Policy],
        effect: Same,
        note: "It also holds for `basic.get`.",
    },
    Keys {
        names: &["queue-type"],
        places: &[Queue],
        effect: Same,
        note: "`classic` or `quorum`; `stream` is refused.",
    },
    Keys {
        names: &["max-priority"],
        places: &[Queue],
        effect: Differs,
        note: "Priorities above 31 count as 31. Without it, a quorum queue delivers priorities from 5 on \
               strictly before the others, which may starve. RabbitMQ 4.2 lets one of these through after \
               every two; 4.3 is strict, too, with 32 priorities.",
    },
    Keys {
        names: &["single-active-consumer"],
        places: &[Queue],
        effect: Differs,
        note: "`basic.get` is refused while messages wait for that consumer.",
    },
    Keys {
        names: &["message-deduplication"],
        places: &[Queue],
        effect: Differs,
        note: "An id counts for five minutes, even if its message is consumed.",
    },
    Keys {
        names: &["queue-mode", "queue-version", "max-in-memory-length", "max-in-memory-bytes"],
        places: &[Queue, Policy],
        effect: Needless,
        note: "All messages are on disk, and nodes bound their memory.",
    },
    Keys {
        names: &["queue-leader-locator", "queue-master-locator", "initial-cluster-size"],
        places: &[Queue, Policy],
        effect: Needless,
        note: "The cluster places replicas and leaders.",
    },
    Keys {
        names: &["quorum-initial-group-size", "quorum-target-group-size"],
        places: &[Queue],
        effect: Needless,
        note: "A queue has the replicas of its shard.",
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
        effect: Needless,
        note: "A queue has the replicas of its shard.",
    },
    Keys {
        names: &["max-age", "stream-max-segment-size-bytes"],
        places: &[Queue],
        effect: Refused,
        note: "There are no streams.",
    },
    Keys {
        names: &["max-age", "stream-max-segment-size-bytes", "stream-filter-size-bytes"],
        places: &[Policy],
        effect: Needless,
        note: "They apply only to streams.",
    },
    Keys {
        names: &["federation-upstream", "federation-upstream-set", "federation-upstream-pattern"],
        places: &[Policy],
        effect: Refused,
        note: "There is no federation.",
    },
    Keys {
        names: &["alternate-exchange"],
        places: &[Exchange, Policy],
        effect: Same,
        note: "It gets what matches no binding.",
    },
    Keys {
        names: &["x-delayed-type"],
        places: &[Exchange],
        effect: Differs,
        note: "A message is routed when it is published, not when it is due.",
    },
    Keys {
        names: &["hash-header", "hash-property"],
        places: &[Exchange],
        effect: Same,
        note: "See [consistent hashing](rabbitmq.md#consistent-hashing).",
    },
    Keys {
        names: &["x-match"],
        places: &[Binding],
        effect: Same,
        note: "`all`, `any`, `all-with-x` or `any-with-x`.",
    },
    Keys {
        names: &["x-priority"],
        places: &[Consumer],
        effect: Differs,
        note: "A negative one counts as 0.",
    },
    Keys {
        names: &["x-cancel-on-ha-failover"],
        places: &[Consumer],
        effect: Needless,
        note: "Consumers keep their messages when a leader fails.",
    },
    Keys {
        names: &["x-stream-offset", "x-stream-filter", "x-stream-match-unfiltered"],
        places: &[Consumer],
        effect: Refused,
        note: "There are no streams.",
    },
];
