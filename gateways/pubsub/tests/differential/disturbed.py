"""What the programs must heed on a disturbed cluster."""

from phalanx_harness.differential import Step, kind_of


def level(steps):
    """The features that upgrading.md lists under level 10: the order of acks, snapshots, and scoped ack ids."""
    is_ordered = any(step.options.get("ordered") for step in steps)
    verb = steps[-1].verb
    return 10 if verb in ("snapshot", "seek", "acknowledge_elsewhere") or (is_ordered and verb == "settle") else 9


def interrupt(before, disturbance, after):
    if kind_of(disturbance) != "crash":
        return [*before, disturbance, *after]
    # What is on its way through a stream would come again only after its deadline.
    return [*before, Step("empty_streams"), disturbance, Step("reconnect"), *after]
