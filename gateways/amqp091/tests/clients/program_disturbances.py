"""What the programs add and must heed on a disturbed cluster."""

from phalanx_harness.differential import Step, kind_of
from program_generator import STREAM, draws_stream, mixed_program
from program_host import PREFETCH_MAX

#: The share of programs with steady traffic. Single publishes hardly ever fall into the switch of a move.
STEADY_SHARE = 0.2
PRIORITY_MAX_BELOW_10 = 31


def generate(random):
    has_stream = draws_stream(random)
    if random.random() >= STEADY_SHARE:
        return mixed_program(random, has_stream)
    kinds = [_stream] if has_stream else [_ready_consumer, _rivals, _dead_letters]
    steps, source, target = random.choice(kinds)(random)
    # Large dead letters stay on their way for longer, where later ones could overtake them.
    options, times = ({"size": 8_000}, random.choice([4, 6, 8])) if source != target else ({}, 1)
    for _ in range(1 if source != target else random.randint(1, 3)):
        move = Step("disturb", "move", pick=f".{target}", to=random.randrange(2), beside=0, times=times, during=True)
        transfer = Step("disturb", "transfer", pick=random.randrange(60), during=True)
        steps.append(random.choice([move, move, move, transfer]))
        steps.append(Step("publish_steadily", source, target, **options))
        steps.append(Step("settle", "ack", place=-1, multiple=True))
    return [*steps, Step("drain"), Step("dead_letters")]


def _ready_consumer(random):
    """No message waits, so none may expire or be evicted."""
    limit = random.choice([{"message_ttl": 0}, {"max_length": 0}, {"max_length": 1}, {"max_length_bytes": 40}])
    # With `reject-publish`, a limit of 0 refuses every message.
    if 0 not in limit.values():
        limit |= {"overflow": random.choice(["drop-head", "drop-head", "reject-publish"])}
    consume = Step("consume", "one", "a", no_ack=random.random() < 0.3)
    return [Step("queue", "a", **limit), consume], "a", "a"


def _rivals(random):
    """One of two consumers gets all."""
    is_single = random.random() < 0.5
    options = {"single_active_consumer": True} if is_single else {}
    options |= random.choice([{}, {"auto_delete": True}, {"queue_type": "quorum"}])
    first = Step("consume", "one", "a", **({} if is_single else {"priority": 5}))
    return [Step("queue", "a", **options), first, Step("consume", "other", "a")], "a", "a"


def _dead_letters(random):
    """All messages expire in `a`, and must keep their order on their way to `b`."""
    route = {"dead_letter_exchange": random.choice(["", "", "x"]), "dead_letter_routing_key": "b"}
    source = Step("queue", "a", message_ttl=random.choice([5, 100, 300]), **route)
    target = [Step("queue", "b"), Step("exchange", "x", "fanout"), Step("bind", "x", "b", "")]
    return [*target, source, Step("consume", "one", "b")], "a", "b"


def _stream(random):
    """A consumer follows a stream, and must get each offset once."""
    consume = Step("consume", "one", STREAM, PREFETCH_MAX)
    receive = Step("receive", "link", STREAM, PREFETCH_MAX)
    steps = [Step("queue", STREAM, queue_type="stream"), random.choice([consume, consume, receive])]
    if random.random() < 0.6:
        return steps, STREAM, STREAM
    route = {"dead_letter_exchange": random.choice(["", "", "to-stream"]), "dead_letter_routing_key": STREAM}
    source = Step("queue", "a", message_ttl=random.choice([5, 100, 300]), **route)
    return [*steps, Step("bind", "to-stream", STREAM, ""), source], "a", STREAM


def level(steps):
    """The features that upgrading.md lists under levels 10 and 11."""
    if any(step.options.get("queue_type") == "stream" for step in steps):
        return 11
    options = {name for step in steps for name in step.options}
    consumer_count = sum(step.verb in ("consume", "receive") for step in steps)
    is_steady = any(step.verb == "publish_steadily" for step in steps)
    is_bounded = is_steady or not options.isdisjoint(["max_length", "max_length_bytes"])
    # Below level 11, a queue does not wait for its consumers after a move or a change of leader.
    if consumer_count > 1 or (consumer_count and is_bounded):
        return 11
    return 10 if _needs_level_10(steps[-1]) else 9


def _needs_level_10(step):
    options = step.options
    priorities = [options.get("priority", 0), options.get("max_priority", 0)]
    return (
        0 in (options.get("max_length"), options.get("max_length_bytes"))
        or not all(0 <= priority <= PRIORITY_MAX_BELOW_10 for priority in priorities)
        or not {"frame_room", "padding", "annotation_bytes"}.isdisjoint([*options, *options.get("modified", {})])
        # A cancelled consumer that still holds messages retires, and is no longer counted.
        or step.verb == "cancel"
        # The end of a link's session counts as a delivery, and a stream without acks is resumed.
        or step.verb == "receive"
        or (step.verb == "consume" and options.get("no_ack", False))
    )


def interrupt(before, disturbance, after):
    if kind_of(disturbance) != "crash":
        return [*before, disturbance, *after]
    # A dead letter that is on its way to a consumer without acks may be lost with the connection.
    return [*before, Step("avoid_races"), Step("dead_letters"), disturbance, Step("reconnect"), *after]
