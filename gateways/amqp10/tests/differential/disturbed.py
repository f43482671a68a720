"""What the programs add and must heed on a disturbed cluster."""

import generator
from phalanx_harness.differential import Known, kind_of
from rules import Rules, is_temporary

#: A destination with a property of IBM's is another name from level 10 on.
IBM_FORMS = [["topic?brokerVersion=1"], ["queue?targetClient=1"], ["topic?brokerVersion=1", "queue"]]


def _spans_shards(difference):
    """Temporary destinations are the only ones that need not share a shard with the others."""
    has_temporary = any(step.verb == "create" and is_temporary(step.arguments[1]) for step in difference.program)
    return difference.step.verb == "commit" and has_temporary and "shard" in str(difference.observed)


KNOWN = [Known("a transaction receives from queues on several shards", _spans_shards)]


def generate(random):
    return generator.generate(random, generator.DESTINATIONS + 2 * IBM_FORMS)


def level(steps):
    """The features that upgrading.md lists under level 10: groups, delays, expiry, and priorities in selectors."""
    step = steps[-1]
    messages = step.options.get("messages", ())
    has_new_field = any(not {"group", "delay", "ttl"}.isdisjoint(message) for message in messages)
    # A consumer keeps the group mode of the level at which it has connected.
    has_group_mode = step.verb == "consume" and "group" in steps[0].arguments
    return 10 if has_new_field or has_group_mode or "JMSPriority" in step.options.get("selector", "") else 9


def interrupt(before, disturbance, after):
    """After a crash the clients return, and take all that is left."""
    if kind_of(disturbance) != "crash":
        return [*before, disturbance, *after]
    rules = Rules()
    for step in before:
        step.call(rules)
    return [*before, disturbance, *generator.keep_valid(rules, generator.after_crash(rules))]
