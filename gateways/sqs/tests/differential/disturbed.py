"""What the programs must heed on a disturbed cluster."""

from phalanx_harness.differential import Step, kind_of

#: Below level 10, a subscription's change also applies to the messages that are on their way.
CHANGES = "unsubscribe", "refilter", "delete_queue"
RECEIVES = "receive", "receive_twice", "drain"


def level(steps):
    """From level 10 on, FIFO queues count every receive, and it takes a receive to make a dead letter."""
    counts_exactly = any(step.verb == "fifo" or "redrive" in step.options for step in steps)
    return 10 if steps[-1].verb in CHANGES or (steps[-1].verb in RECEIVES and counts_exactly) else 9


def interrupt(before, disturbance, after):
    return [*before, disturbance, *([Step("reconnect")] if kind_of(disturbance) == "crash" else []), *after]
