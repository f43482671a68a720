"""The unary calls that receive, settle, commit and cancel messages."""

from __future__ import annotations

import time
from collections.abc import Iterable, Sequence

from google.protobuf.message import Message as ProtoMessage

from phalanx import errors, limits
from phalanx._core import rpc
from phalanx._core.call import Core, Idempotency, random_id
from phalanx._core.router import QueueKey
from phalanx.v1 import admin_pb2
from phalanx.v1 import messages_pb2 as pb

#: Queues whose uid is remembered. A commit at any other takes one more call.
_HOMES_MAX = 4096
_HOLDS_LEVEL_SETTINGS = {
    "forward_to",
    "parts",
    "requires_group",
    "ignore_groups",
    "expires_counts_sends",
    "keep_scheduled",
    "forward_dedup_by",
    "message_ttl_ms",
}


async def receive(core: Core, queue: QueueKey, request: pb.ReceiveRequest, wait: float) -> pb.ReceiveResponse:
    """Receives messages. Waits up to `wait` seconds for the first one.

    The call is retried with the same request id until it gets a response. Messages that do not match their
    checksums are among the result.
    """
    if request.held_group or request.keep_parked or request.include_ready:
        await require_holds_level(core, queue, "held_group, keep_parked or include_ready")
    if request.selector:
        await require_holds_level(core, queue, "selector")
    until = time.monotonic() + wait
    request.namespace, request.queue = queue
    request.request_id = request.request_id or random_id()

    def request_with_remaining_wait() -> pb.ReceiveRequest:
        request.wait_ms = int(max(0.0, until - time.monotonic()) * 1000)
        return request

    def mark_repeated() -> None:
        request.repeated = True

    return await core.call(
        rpc.RECEIVE,
        request_with_remaining_wait,
        Idempotency.IDEMPOTENT,
        queue,
        extra=wait,
        on_outcome_unknown=mark_repeated,
    )


async def settle(
    core: Core, queue: QueueKey, consumer_id: bytes, items: Sequence[pb.SettleItem]
) -> tuple[Sequence[pb.SettleOutcome], bool]:
    """Settles deliveries of a consumer.

    Also returns whether an earlier attempt of the call may have been applied but got no response.
    """
    if any(item.HasField("headers") for item in items):
        await require_holds_level(core, queue, "changing headers")
    request = pb.SettleRequest(namespace=queue.namespace, queue=queue.name, consumer_id=consumer_id, items=items)
    unknown_attempts: list[bool] = []
    response = await core.call(
        rpc.SETTLE,
        request,
        Idempotency.IDEMPOTENT,
        queue,
        on_outcome_unknown=lambda: unknown_attempts.append(True),
    )
    return response.outcomes, bool(unknown_attempts)


async def commit(core: Core, home: QueueKey, request: pb.TransactRequest) -> pb.TransactResponse:
    """Commits a transaction whose first queue is `home`.

    A queue that is recreated under that name does not know the request id. It would reject the settles of a
    retry, but not its sends, so the attempts of a commit without settles name the uid.
    """
    if not request.settles:
        request.home_uid = core.home_uids.get(home, 0)
    unknown_attempts: list[bool] = []
    while True:
        try:
            response = await core.call(
                rpc.TRANSACT,
                request,
                Idempotency.IDEMPOTENT,
                home,
                on_outcome_unknown=lambda: unknown_attempts.append(True),
            )
        except errors.Error as error:
            if request.home_uid and unknown_attempts:
                raise error.unknown() from None
            raise
        if not response.later_home_uid:
            return response
        if len(core.home_uids) >= _HOMES_MAX:
            core.home_uids.clear()
        core.home_uids[home] = response.later_home_uid
        if request.home_uid and unknown_attempts:
            raise errors.OutcomeUnknown(f"queue {home.name!r} was recreated before the commit was retried")
        request.home_uid = response.later_home_uid


async def cancel_scheduled(core: Core, queue: QueueKey, sequences: Iterable[int]) -> list[int]:
    """Cancels messages, and returns the sequences of those that it removed."""
    request = pb.CancelScheduledRequest(
        namespace=queue.namespace,
        queue=queue.name,
        sequences=sorted(set(sequences)),
    )
    # A delayed copy of the call must not reach a later queue of this name.
    request.uid = (await lookup(core, queue)).uid
    unknown_attempts: list[bool] = []
    response = await core.call(
        rpc.CANCEL_SCHEDULED,
        request,
        Idempotency.IDEMPOTENT,
        queue,
        on_outcome_unknown=lambda: unknown_attempts.append(True),
    )
    if unknown_attempts and len(response.cancelled) < len(request.sequences):
        raise errors.OutcomeUnknown("the messages are no longer scheduled: they were already cancelled, or are due")
    return list(response.cancelled)


async def require_holds_level(core: Core, queue: QueueKey, what: str) -> None:
    """Rejects fields that older nodes would ignore. A level never falls, so one success is enough."""
    if core.feature_level < limits.HOLDS_LEVEL:
        core.feature_level = (await lookup(core, queue)).feature_level
    _check_holds_level(core, what)


async def require_settings_level(core: Core, namespace: str, settings: ProtoMessage) -> None:
    """Like `require_holds_level`, for the settings of an object that may not exist yet."""
    names = {field.name for field, _ in settings.ListFields()}
    topic_expires = isinstance(settings, admin_pb2.TopicSettings) and "expires_ms" in names
    if core.feature_level >= limits.HOLDS_LEVEL or not (topic_expires or names & _HOLDS_LEVEL_SETTINGS):
        return
    found = await core.call(
        rpc.TOPOLOGY,
        admin_pb2.TopologyRequest(namespace=namespace),
        Idempotency.READ_ONLY,
    )
    # With 0, that node knows the settings, and the cluster is just being founded or joined.
    if found.feature_level or not found.HasField("feature_level"):
        core.feature_level = found.feature_level
        _check_holds_level(core, "one of these settings")


def _check_holds_level(core: Core, what: str) -> None:
    if core.feature_level < limits.HOLDS_LEVEL:
        text = f"{what} needs feature level {limits.HOLDS_LEVEL}: run `phalanx cluster upgrade`"
        raise errors.Other(text, reason="UNSUPPORTED")


async def lookup(core: Core, queue: QueueKey) -> admin_pb2.LookupResponse:
    """Resolves a name to its object."""
    request = admin_pb2.LookupRequest(namespace=queue.namespace, name=queue.name)
    return await core.call(rpc.LOOKUP, request, Idempotency.READ_ONLY)
