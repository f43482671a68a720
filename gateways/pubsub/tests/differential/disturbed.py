"""What the programs must heed on a disturbed cluster."""

from phalanx_harness.differential import Step, kind_of


def level(steps):
    """The features that upgrading.md lists under level 10: order of acks, snapshots, scoped ack ids, and attempts."""
    is_ordered = any(step.options.get("ordered") for step in steps)
    verb = steps[-1].verb
    is_new = verb in ("snapshot", "seek", "acknowledge_elsewhere", "set_attempts")
    return 10 if is_new or (is_ordered and verb == "settle") else 9


def interrupt(before, disturbance, after):
    if disturbance.arguments == ("rise", 9) and any(step.verb == "acknowledge_elsewhere" for step in after):
        # An ack id from below level 10 does not name its subscription, even after the rise.
        return [*before[:1], Step(disturbance.verb, *disturbance.arguments), *before[1:], *after]
    if kind_of(disturbance) != "crash":
        return [*before, disturbance, *after]
    # What is on its way through a stream would come again only after its deadline.
    return [*before, Step("empty_streams"), disturbance, Step("reconnect"), *after]
