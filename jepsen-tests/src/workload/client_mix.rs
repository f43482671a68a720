//! The clients of each workload.

use super::consume::{ConsumerBehaviour, by_calls, by_stream, lock};
use super::produce::{MessageKind, by_calls as send_by_calls, by_stream as send_by_stream, send_twice};
use super::queues::{LIVES, OWNED, SCHEDULED};
use super::{Actor, Clients, deferral, exclusive, group_states, incarnations, reads, schedules};

type SetupResult = Result<(), String>;

pub(super) fn queue(clients: &mut Clients) -> SetupResult {
    for _ in 0..2 {
        clients.add("queue", |role| send_by_stream(role, MessageKind::Plain))?;
        clients.add("queue", |role| send_by_calls(role, MessageKind::Plain))?;
        clients.add("queue", |role| {
            by_stream(role, ConsumerBehaviour { nacks: 5, drops: 1, ..ConsumerBehaviour::default() })
        })?;
    }
    clients
        .add("queue", |role| by_calls(role, ConsumerBehaviour { nacks: 5, ..ConsumerBehaviour::default() }))
}

pub(super) fn fifo(clients: &mut Clients) -> SetupResult {
    for _ in 0..3 {
        clients.add("fifo", |role| send_by_calls(role, MessageKind::Plain))?;
        // They find it empty now and then. What they drop may come back as a suspect.
        let habits = ConsumerBehaviour { wait_ms: 0, drops: 1, avoids_trials: true, ..Default::default() };
        clients.add("fifo", move |role| by_calls(role, habits))?;
    }
    Ok(())
}

pub(super) fn groups(clients: &mut Clients) -> SetupResult {
    for queue in ["groups", "strict"] {
        for _ in 0..2 {
            clients.add(queue, |role| send_by_stream(role, MessageKind::Grouped))?;
            let habits = ConsumerBehaviour { nacks: 4, drops: 1, ..ConsumerBehaviour::default() };
            clients.add(queue, move |role| by_stream(role, habits))?;
        }
        clients.add(queue, |role| {
            by_calls(role, ConsumerBehaviour { nacks: 4, ..ConsumerBehaviour::default() })
        })?;
    }
    Ok(())
}

pub(super) fn priorities(clients: &mut Clients) -> SetupResult {
    for _ in 0..2 {
        clients.add("priorities", |role| send_by_stream(role, MessageKind::Ranked))?;
        clients.add("priorities", |role| send_by_calls(role, MessageKind::Ranked))?;
        clients.add("priorities", |role| {
            by_calls(role, ConsumerBehaviour { nacks: 5, ..ConsumerBehaviour::default() })
        })?;
    }
    clients.add("priorities", |role| {
        by_stream(role, ConsumerBehaviour { nacks: 5, drops: 1, ..ConsumerBehaviour::default() })
    })
}

pub(super) fn tenants(clients: &mut Clients) -> SetupResult {
    for _ in 0..2 {
        clients.add("tenants", |role| send_by_stream(role, MessageKind::WithTenant))?;
        clients.add("tenants", |role| send_by_calls(role, MessageKind::WithTenant))?;
    }
    // Tenants only take turns when messages wait.
    for _ in 0..4 {
        let habits = ConsumerBehaviour { nacks: 5, rests: true, ..ConsumerBehaviour::default() };
        clients.add("tenants", move |role| by_calls(role, habits))?;
    }
    Ok(())
}

pub(super) fn delays(clients: &mut Clients) -> SetupResult {
    for _ in 0..2 {
        clients.add("delays", |role| send_by_stream(role, MessageKind::Delayed))?;
        clients.add("delays", |role| send_by_calls(role, MessageKind::Delayed))?;
        clients.add("delays", |role| {
            by_calls(role, ConsumerBehaviour { nacks: 10, ..ConsumerBehaviour::default() })
        })?;
    }
    clients.add("delays", |role| {
        by_stream(role, ConsumerBehaviour { nacks: 10, drops: 1, ..ConsumerBehaviour::default() })
    })
}

pub(super) fn expiry(clients: &mut Clients) -> SetupResult {
    for _ in 0..2 {
        clients.add("expiry", |role| send_by_calls(role, MessageKind::Expiring))?;
    }
    // By calls only, since a stream leases more messages than it has shown.
    for _ in 0..6 {
        let habits = ConsumerBehaviour { nacks: 5, wait_ms: 0, rests: true, ..ConsumerBehaviour::default() };
        clients.add("expiry", move |role| by_calls(role, habits))?;
    }
    Ok(())
}

pub(super) fn overflow(clients: &mut Clients) -> SetupResult {
    for _ in 0..2 {
        clients.add("overflow", |role| send_by_stream(role, MessageKind::Plain))?;
        clients.add("overflow", |role| send_by_calls(role, MessageKind::Plain))?;
        // Messages in flight are not dropped, so there are few: see the checker.
        let habits = ConsumerBehaviour {
            nacks: 5,
            wait_ms: 0,
            open_max: 1,
            rests: true,
            ..ConsumerBehaviour::default()
        };
        clients.add("overflow", move |role| by_calls(role, habits))?;
    }
    Ok(())
}

pub(super) fn at_most_once(clients: &mut Clients) -> SetupResult {
    let habits = ConsumerBehaviour { auto_ack: true, ..ConsumerBehaviour::default() };
    for queue in ["once-by-calls", "once-by-stream"] {
        clients.add(queue, |role| send_by_stream(role, MessageKind::Plain))?;
        clients.add(queue, |role| send_by_calls(role, MessageKind::Plain))?;
    }
    for _ in 0..3 {
        clients.add("once-by-calls", move |role| by_calls(role, habits))?;
        clients
            .add("once-by-stream", move |role| by_stream(role, ConsumerBehaviour { leaves: 1, ..habits }))?;
    }
    Ok(())
}

pub(super) fn deferral(clients: &mut Clients) -> SetupResult {
    for _ in 0..2 {
        clients.add("deferral", |role| send_by_calls(role, MessageKind::Plain))?;
    }
    for _ in 0..5 {
        clients.add("deferral", deferral::defer_and_fetch)?;
    }
    // It is quicker than all others while it works, so it rests half of the time.
    let habits = ConsumerBehaviour { nacks: 5, drops: 1, rests: true, ..ConsumerBehaviour::default() };
    clients.add("deferral", move |role| by_stream(role, habits))
}

pub(super) fn group_states(clients: &mut Clients) -> SetupResult {
    for _ in 0..2 {
        clients.add("states", |role| send_by_calls(role, MessageKind::Grouped))?;
    }
    // Each message takes two calls, one after the other.
    for _ in 0..6 {
        clients.add("states", group_states::keep)?;
    }
    Ok(())
}

pub(super) fn schedules(clients: &mut Clients) -> SetupResult {
    for queue in SCHEDULED {
        clients.add(queue, schedules::watch)?;
        clients.add(queue, |role| {
            by_stream(role, ConsumerBehaviour { nacks: 5, ..ConsumerBehaviour::default() })
        })?;
    }
    Ok(())
}

pub(super) fn single_active(clients: &mut Clients) -> SetupResult {
    for _ in 0..2 {
        clients.add("single-active", |role| send_by_stream(role, MessageKind::Plain))?;
    }
    for _ in 0..4 {
        clients.add("single-active", |role| {
            by_stream(role, ConsumerBehaviour { nacks: 5, leaves: 1, ..ConsumerBehaviour::default() })
        })?;
    }
    Ok(())
}

pub(super) fn mutex(clients: &mut Clients) -> SetupResult {
    clients.add("mutex", async |role: Actor| {
        let value = role.shared.recorder.fresh_value();
        let message = value.to_string().into();
        role.calls.send(&role.client, message, value, Default::default(), None).await;
    })?;
    for _ in 0..5 {
        clients.add("mutex", lock)?;
    }
    Ok(())
}

pub(super) fn dedup(clients: &mut Clients) -> SetupResult {
    for _ in 0..3 {
        clients.add("dedup", send_twice)?;
    }
    clients.add("dedup", |role| by_stream(role, ConsumerBehaviour::default()))?;
    clients.add("dedup", |role| by_calls(role, ConsumerBehaviour::default()))
}

pub(super) fn pauses(clients: &mut Clients) -> SetupResult {
    clients.add("pauses", |role| send_by_calls(role, MessageKind::Plain))?;
    for _ in 0..4 {
        clients.add("pauses", |role| {
            by_calls(role, ConsumerBehaviour { settles_late: 15, ..ConsumerBehaviour::default() })
        })?;
    }
    Ok(())
}

pub(super) fn fan_out(clients: &mut Clients, fed: &[String]) -> SetupResult {
    clients.add("topic", |role| send_by_stream(role, MessageKind::Published))?;
    clients.add("topic", |role| send_by_calls(role, MessageKind::Published))?;
    for queue in fed {
        let habits = ConsumerBehaviour { nacks: 3, drops: 1, ..ConsumerBehaviour::default() };
        clients.add(queue, move |role| by_stream(role, habits))?;
    }
    Ok(())
}

pub(super) fn dead_letters(clients: &mut Clients, grave: &str) -> SetupResult {
    clients.add("letters", |role| send_by_stream(role, MessageKind::Plain))?;
    clients.add("letters", |role| send_by_calls(role, MessageKind::Plain))?;
    for _ in 0..2 {
        clients.add("letters", |role| {
            by_stream(role, ConsumerBehaviour { nacks: 60, drops: 1, ..ConsumerBehaviour::default() })
        })?;
    }
    let habits = ConsumerBehaviour { nacks: 40, settles_late: 5, ..ConsumerBehaviour::default() };
    clients.add("letters", move |role| by_calls(role, habits))?;
    clients.add(grave, |role| {
        by_stream(role, ConsumerBehaviour { nacks: 3, drops: 1, ..ConsumerBehaviour::default() })
    })
}

pub(super) fn incarnations(clients: &mut Clients) -> SetupResult {
    for queue in LIVES {
        clients.add(queue, incarnations::recreate)?;
        clients.add(queue, incarnations::send)?;
        clients.add(queue, incarnations::receive)?;
        clients.add(queue, incarnations::receive)?;
    }
    Ok(())
}

pub(super) fn exclusive(clients: &mut Clients) -> SetupResult {
    for queue in OWNED {
        clients.add(queue, exclusive::own)?;
    }
    clients.add("unowned", |role| send_by_calls(role, MessageKind::Plain))?;
    clients.add("unowned", |role| by_calls(role, ConsumerBehaviour::default()))
}

pub(super) fn reads(clients: &mut Clients) -> SetupResult {
    for _ in 0..2 {
        clients.add("reads", |role| send_by_calls(role, MessageKind::Plain))?;
        clients.add("reads", |role| {
            by_calls(role, ConsumerBehaviour { nacks: 5, ..ConsumerBehaviour::default() })
        })?;
    }
    // A client that looks for the leader finds the new one. A client that stays with a node reads what that
    // node believes.
    for node in 0..clients.shared.addresses.len() as u64 {
        clients.add_at("reads", node, true, reads::read)?;
    }
    clients.add("reads", reads::read)
}
