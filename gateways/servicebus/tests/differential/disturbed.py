"""What the programs must heed on a disturbed cluster."""

from phalanx_harness.differential import Step, kind_of


def level(steps):
    """The features that upgrading.md lists under level 10: delays, expiry and targets."""
    step = steps[-1]
    has_targets = any("forward_to" in one.options for one in steps)
    changes_target = has_targets and step.verb in ("delete", "update")
    return 10 if changes_target or not {"delay", "ttl"}.isdisjoint(step.options) else 9


def interrupt(before, disturbance, after):
    """A program waits for its cohort for longer than a tick."""
    if kind_of(disturbance) == "crash":
        return [*before, Step("leave_sessions"), Step("outwait"), disturbance, Step("reconnect"), *after]
    return [*before, Step("outwait"), disturbance, *after]
