"""Reads messages and ordering groups without receiving them, and replaces single messages."""

from __future__ import annotations

from datetime import datetime

from phalanx import errors, limits
from phalanx._core import rpc
from phalanx._core.call import Idempotency, random_id
from phalanx._core.router import QueueKey
from phalanx.admin_types import Selection
from phalanx.aio.versioned_changes import VersionedChanges
from phalanx.hold_types import GroupState
from phalanx.message import MessageLike, _bytes, _unix_ms, seal, to_wire
from phalanx.peek_types import OrderingGroup, Peeked, PeekPage
from phalanx.v1 import admin_pb2 as pb
from phalanx.v1 import messages_pb2


class PeekAdmin(VersionedChanges):
    """The methods of ``client.admin`` for inspecting queues."""

    async def peek(
        self,
        name: str,
        which: Selection | None = None,
        *,
        from_sequence: int = 0,
        max_messages: int = 10,
        newest_first: bool = False,
        body_bytes_max: int | None = None,
    ) -> PeekPage:
        """Reads a page of messages without receiving them: nothing is leased, counted or reordered.

        :param from_sequence: ``next_sequence`` of the previous page. Default: the oldest or newest message.
        :param max_messages: at most 1,000.
        :param body_bytes_max: truncates bodies to this size, after the conditions are checked. 0 omits the
            bodies.
        :raises Other: with the reason ``UNSUPPORTED``, if an older node is asked for the newest first.
        """
        which = (which or Selection()).normalized()
        request = pb.PeekRequest(
            namespace=self._namespace,
            name=name,
            from_sequence=from_sequence,
            max_messages=max_messages,
            group=which.group,
            parked=which.parked,
            selection=which.to_wire(),
            body_bytes_max=body_bytes_max,
            newest_first=newest_first,
        )
        response = await self._core.call(rpc.PEEK, request, Idempotency.READ_ONLY, QueueKey(self._namespace, name))
        if not response.HasField("looked_at"):
            response = _apply_ignored_options(request, response)
        messages = tuple(Peeked.from_wire(one) for one in response.messages)
        return PeekPage(messages, response.next_sequence or None, response.looked_at)

    async def group_state(self, name: str, group: bytes | str) -> GroupState:
        """Reads the state and the holder of an ordering group. Requires feature level 9."""
        request = messages_pb2.GetGroupStateRequest(
            namespace=self._namespace,
            queue=name,
            group=_bytes(group),
        )
        key = QueueKey(self._namespace, name)
        found = await self._core.call(rpc.GET_GROUP_STATE, request, Idempotency.READ_ONLY, key)
        return GroupState(found.state, found.holder or None)

    async def group_keys(
        self, name: str, most: int = limits.PAGE_SIZE, *, state_updated_after: datetime | None = None
    ) -> list[bytes]:
        """Returns up to `most` ordering keys that have messages or a state.

        With `state_updated_after`, returns only keys whose state was set after that time.
        """
        request = messages_pb2.ListGroupKeysRequest(
            namespace=self._namespace,
            queue=name,
            page_size=limits.PAGE_SIZE,
            state_updated_after_ms=_unix_ms(state_updated_after) or None,
        )
        queue = QueueKey(self._namespace, name)
        keys: list[bytes] = []
        while True:
            page = await self._core.call(rpc.LIST_GROUP_KEYS, request, Idempotency.READ_ONLY, queue)
            keys += page.keys
            if len(keys) >= most or not page.next_page_token:
                return keys[:most]
            request.page_token = page.next_page_token

    async def oldest_groups(self, name: str, most: int = 20) -> list[OrderingGroup]:
        """Returns up to 1,000 ordering groups, sorted by the age of their first message, oldest first.

        Older nodes cannot sort groups. With them, the result is the oldest among the first 10,000 groups.
        """
        key = QueueKey(self._namespace, name)
        request = pb.ListGroupsRequest(
            namespace=self._namespace, name=name, page_size=most, order_by=pb.GROUP_ORDER_OLDEST
        )
        response = await self._core.call(rpc.LIST_GROUPS, request, Idempotency.READ_ONLY, key)
        groups = list(response.groups)
        if not all(group.first_sequence for group in groups):
            while response.next_page_token and len(groups) < limits.UNORDERED_GROUPS_MAX:
                request = pb.ListGroupsRequest(
                    namespace=self._namespace,
                    name=name,
                    page_size=limits.PAGE_SIZE,
                    page_token=response.next_page_token,
                )
                response = await self._core.call(rpc.LIST_GROUPS, request, Idempotency.READ_ONLY, key)
                groups += response.groups
            groups.sort(key=lambda group: -group.oldest_age_ms)
        return [OrderingGroup.from_wire(group) for group in groups[:most]]

    async def replace_message(self, name: str, sequence: int, target: str, message: MessageLike) -> None:
        """Atomically removes a message from a queue and sends `message` to the queue or topic `target`.

        The old message may be ready, delayed or parked, anywhere in its ordering group; in a subscription
        only parked. The new message is appended to the target. Its deduplication id is dropped: the target
        may remember it from the old one, and both would be gone.

        :raises Invalid: the old message is in flight or gone.
        :raises OutcomeUnknown: the message may have been replaced. It is safe to retry.
        :raises Other: with the reason ``UNSUPPORTED``, below feature level 6.
        """
        uid = await self._uid_at_take_level(name, "replacing a message")
        new = to_wire(message)
        new.deduplication_id = ""
        seal([new], self._core.settings.sealed_for(self._namespace, target))
        request = messages_pb2.TransactRequest(
            namespace=self._namespace,
            request_id=random_id(),
            settles=[messages_pb2.TransactSettle(queue=name, taken=[sequence], uid=uid)],
            sends=[messages_pb2.TransactSend(queue=target, messages=[new])],
        )
        await self._core.call(rpc.TRANSACT, request, Idempotency.IDEMPOTENT, QueueKey(self._namespace, name))

    async def _uid_at_take_level(self, name: str, what: str) -> int:
        found = await self._lookup(name)
        if found.feature_level < limits.TAKE_LEVEL:
            why = f"{what} needs feature level {limits.TAKE_LEVEL}: run `phalanx cluster upgrade`"
            raise errors.Other(why, reason="UNSUPPORTED")
        return found.uid


def _apply_ignored_options(request: pb.PeekRequest, response: pb.PeekResponse) -> pb.PeekResponse:
    """Applies the options that an older node has ignored."""
    if request.newest_first:
        raise errors.Other("a node of an older version cannot show the newest messages first", reason="UNSUPPORTED")
    state = request.selection.state
    part = request.selection.body_contains
    kept = [one for one in response.messages if (not state or one.state == state) and part in one.message.body]
    for one in kept:
        one.body_bytes = len(one.message.body)
        if request.HasField("body_bytes_max"):
            one.message.body = one.message.body[: request.body_bytes_max]
    return pb.PeekResponse(messages=kept, next_sequence=response.next_sequence, looked_at=len(response.messages))
