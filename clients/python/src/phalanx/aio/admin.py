"""Administration of queues and of the cluster."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator
from contextlib import contextmanager

from phalanx import errors, limits
from phalanx._core import calls, rpc
from phalanx._core.call import Core, Idempotency
from phalanx._core.router import QueueKey
from phalanx.access_types import AccessKey
from phalanx.admin_types import (
    ClusterStatus,
    DeletedMessages,
    Policy,
    Queue,
    QueueInfo,
    QueueSettings,
    Schedule,
    ScheduleInfo,
    Selection,
    SelectionProgress,
    Topology,
)
from phalanx.aio.access import AccessAdmin
from phalanx.aio.bindings import BindingAdmin
from phalanx.aio.peek import PeekAdmin
from phalanx.aio.stats import StatsAdmin
from phalanx.aio.topics import TopicAdmin
from phalanx.annotation_types import AnnotationsLike, annotations_to_wire
from phalanx.standby_types import Promotion, StandbyNode
from phalanx.v1 import access_pb2
from phalanx.v1 import admin_pb2 as pb

#: The polling interval while waiting for new shards, in seconds.
_SHARDS_POLL_S = 1.0


@contextmanager
def _after_acceptance() -> Iterator[None]:
    """Once the cluster has accepted a change, errors must not claim that nothing was done."""
    try:
        yield
    except errors.Error as error:
        if error.retryable:
            raise error.unknown() from error
        raise


class Admin(AccessAdmin, TopicAdmin, BindingAdmin, PeekAdmin, StatsAdmin):
    """Administers the queues and topics of one namespace, and the cluster. Available as ``client.admin``."""

    def __init__(self, core: Core, namespace: str) -> None:
        self._core = core
        self._namespace = namespace

    async def create_queue(
        self,
        name: str,
        settings: QueueSettings | None = None,
        *,
        colocate_with: str = "",
        annotations: AnnotationsLike | None = None,
        owner: str = "",
    ) -> Queue:
        """Creates a queue. If a queue with the same name and settings already exists, returns that one.

        :param colocate_with: a queue or topic whose shard the new queue shares, so that both can take part in
            one transaction.
        :param annotations: application-defined metadata. If not empty, an existing queue must have the same
            annotations.
        :param owner: another queue, whose deletion or expiry also deletes this queue.
        :raises AlreadyExists: the queue has different settings or annotations, or is being deleted.
        """
        wire = (settings or QueueSettings()).to_wire()
        await calls.require_settings_level(self._core, self._namespace, wire)
        request = pb.CreateQueueRequest(
            namespace=self._namespace,
            name=name,
            settings=wire,
            colocate_with=colocate_with,
            owner=owner,
            annotations=annotations_to_wire(annotations),
        )
        return Queue.from_wire(await self._core.call(rpc.CREATE_QUEUE, request, Idempotency.IDEMPOTENT))

    async def update_queue(
        self,
        name: str,
        settings: QueueSettings,
        *,
        if_version: int | None = None,
        annotations: AnnotationsLike | None = None,
    ) -> Queue:
        """Replaces all settings of a queue. With `if_version`, only if the queue still has that version.

        :param annotations: the new annotations. By default they are left unchanged.
        :raises VersionMismatch: someone else changed the settings.
        :raises OutcomeUnknown: also when someone else changed the settings after an attempt of this call that
            may have changed them.
        """
        wire = settings.to_wire()
        new_annotations = annotations_to_wire(annotations)
        await calls.require_settings_level(self._core, self._namespace, wire)
        queue = await self._update(
            "queue",
            name,
            if_version,
            rpc.UPDATE_QUEUE,
            lambda uid, version: pb.UpdateQueueRequest(
                namespace=self._namespace,
                name=name,
                settings=wire,
                if_version=version,
                uid=uid,
                annotations=new_annotations,
                known=pb.KnownSettings(level=limits.SETTINGS_LEVEL),
            ),
        )
        return Queue.from_wire(queue)

    async def delete_queue(self, name: str) -> None:
        """Deletes a queue with its messages. Returns when the name can be used again.

        A queue that is recreated under the same name in the meantime is not affected.

        :raises QueueNotFound: the queue does not exist.
        """
        await self._delete(
            "queue",
            name,
            rpc.DELETE_QUEUE,
            lambda uid: pb.DeleteQueueRequest(namespace=self._namespace, name=name, uid=uid),
        )

    async def purge_queue(
        self, name: str, *, keep_in_flight: bool = False, forget_deduplication_ids: bool = False
    ) -> int:
        """Removes all messages of a queue, including those in flight. Returns the number removed.

        The call is not retried when its response is lost, because a retry would remove messages that were
        sent since. A queue that is recreated under the same name is not affected.

        :param keep_in_flight: keep messages that are in flight or in transit to another queue.
        :param forget_deduplication_ids: also clear the remembered deduplication ids.
        """
        found = await self._lookup(name)
        level = limits.PURGE_OPTIONS_LEVEL
        # An older node would ignore the options and purge everything.
        if (keep_in_flight or forget_deduplication_ids) and found.feature_level < level:
            raise errors.Invalid(f"the options of a purge need feature level {level}: run `phalanx cluster upgrade`")
        request = pb.PurgeQueueRequest(namespace=self._namespace, name=name, uid=found.uid)
        request.keep_in_flight = keep_in_flight
        request.forget_deduplication_ids = forget_deduplication_ids
        response = await self._core.call(
            rpc.PURGE_QUEUE, request, Idempotency.NOT_IDEMPOTENT, QueueKey(self._namespace, name)
        )
        return response.removed

    async def delete_messages(self, name: str, sequences: Iterable[int]) -> DeletedMessages:
        """Deletes up to 16,384 messages by sequence, including delayed and parked ones.

        The call is not retried when its response is lost, because a retry could not distinguish the messages
        that the first attempt deleted from those that were consumed in the meantime.
        """
        uid = await self._uid(name)
        request = pb.DeleteMessagesRequest(namespace=self._namespace, name=name, sequences=sequences, uid=uid)
        response = await self._core.call(
            rpc.DELETE_MESSAGES, request, Idempotency.NOT_IDEMPOTENT, QueueKey(self._namespace, name)
        )
        return DeletedMessages(tuple(response.removed), tuple(response.leased))

    async def redrive(self, name: str, sequences: Iterable[int] = ()) -> int:
        """Makes parked messages available again, as if they had never been delivered. Returns their number.

        Applies to the messages with the given sequences, at most 4,096, or to all parked messages if none are
        given. The call is not retried when a response is lost.
        """
        chosen = list(sequences)
        uid = await self._uid(name)
        response = await self._redrive_some(name, uid, chosen)
        redriven = response.redriven
        everything = response.redriven + response.left
        # One call redrives a limited number. Messages that are parked after the first call are left alone.
        while not chosen and response.redriven and redriven < everything:
            response = await self._redrive_some(name, uid, chosen)
            redriven += response.redriven
        return redriven

    async def _redrive_some(self, name: str, uid: int, sequences: list[int]) -> pb.RedriveResponse:
        request = pb.RedriveRequest(namespace=self._namespace, name=name, sequences=sequences, uid=uid)
        return await self._core.call(rpc.REDRIVE, request, Idempotency.NOT_IDEMPOTENT, QueueKey(self._namespace, name))

    async def run_on_selection(
        self,
        name: str,
        action: str = "count",
        which: Selection | None = None,
        *,
        to: str | None = None,
    ) -> SelectionProgress:
        """Applies an action to selected messages of a queue. Returns the counts.

        `action` is ``count``, ``delete``, ``redrive`` (makes parked messages available again) or ``move``: to
        the queue or topic `to`, or, without `to`, each dead letter back to its source queue. Messages that
        arrive later and messages in flight are skipped.

        If the call fails, messages that were already processed stay as they are, and another call continues
        with the rest.

        :raises QueueNotFound: the queue or the target does not exist.
        :raises Other: with the reason ``UNSUPPORTED``, for a condition that some node may not support.
        """
        which = (which or Selection()).normalized()
        info = await self.queue_info(name)
        if which.body_contains or which.state is not None:
            # An older node would ignore these conditions and take too much.
            await self._uid_at_take_level(name, "a selection by state or by body_contains")
        request = pb.SiftRequest(
            namespace=self._namespace,
            name=name,
            uid=info.queue.uid,
            action=f"SIFT_ACTION_{action.upper()}",
            target=to or "",
            # Excludes messages that arrive later, also for a delayed copy of a call.
            end_sequence=info.next_sequence if which.parked else await self._end_sequence(name, info),
            group=which.group,
            parked=which.parked,
            selection=which.to_wire(),
        )
        so_far = SelectionProgress()
        if not info.parts:
            return await self._sift_all(request, so_far)
        for part in info.parts:
            request.name = part.name
            request.uid = part.uid
            request.from_sequence = 0
            request.end_sequence = part.next_sequence
            so_far = await self._sift_all(request, so_far)
        return so_far

    async def _sift_all(self, request: pb.SiftRequest, so_far: SelectionProgress) -> SelectionProgress:
        key = QueueKey(self._namespace, request.name)
        while True:
            response = await self._core.call(rpc.SIFT, request, Idempotency.IDEMPOTENT, key)
            so_far = so_far.plus(response)
            if not response.next_sequence:
                return so_far
            request.from_sequence = response.next_sequence

    async def _end_sequence(self, name: str, info: QueueInfo) -> int:
        """The `next_sequence` of a subscription leaves out the messages that still wait in its topic."""
        if "/" not in name or not info.ready:
            return info.next_sequence
        request = pb.PeekRequest(
            namespace=self._namespace, name=name, max_messages=1, newest_first=True, body_bytes_max=0
        )
        try:
            page = await self._core.call(rpc.PEEK, request, Idempotency.READ_ONLY, QueueKey(self._namespace, name))
        except errors.Denied:
            return info.next_sequence
        return max([info.next_sequence, *(newest.sequence + 1 for newest in page.messages)])

    async def sift(
        self, name: str, action: str = "count", which: Selection | None = None, *, to: str | None = None
    ) -> SelectionProgress:
        """An alias of :meth:`run_on_selection`, kept for compatibility."""
        return await self.run_on_selection(name, action, which, to=to)

    async def put_schedule(self, queue: str, schedule: Schedule) -> None:
        """Creates or replaces a schedule, which sends a message each time its cron expression fires.

        Each firing sends exactly one message.
        """
        request = pb.PutScheduleRequest(namespace=self._namespace, queue=queue, schedule=schedule.to_wire())
        await self._core.call(rpc.PUT_SCHEDULE, request, Idempotency.IDEMPOTENT, QueueKey(self._namespace, queue))

    async def pause_schedule(self, queue: str, name: str, paused: bool = True) -> None:
        """Pauses or resumes a schedule. Firings that were missed during the pause are skipped."""
        request = pb.PauseScheduleRequest(namespace=self._namespace, queue=queue, name=name, paused=paused)
        await self._core.call(rpc.PAUSE_SCHEDULE, request, Idempotency.IDEMPOTENT, QueueKey(self._namespace, queue))

    async def delete_schedule(self, queue: str, name: str) -> None:
        """Deletes a schedule. Messages that it has sent stay in the queue."""
        request = pb.DeleteScheduleRequest(namespace=self._namespace, queue=queue, name=name)
        await self._core.call(
            rpc.DELETE_SCHEDULE, request, Idempotency.NOT_IDEMPOTENT, QueueKey(self._namespace, queue)
        )

    async def schedules(self, queue: str) -> list[ScheduleInfo]:
        """Returns the schedules of a queue, sorted by name. Linearizable."""
        request = pb.ListSchedulesRequest(namespace=self._namespace, queue=queue)
        response = await self._core.call(
            rpc.LIST_SCHEDULES, request, Idempotency.READ_ONLY, QueueKey(self._namespace, queue)
        )
        return [ScheduleInfo.from_wire(one) for one in response.schedules]

    async def put_policy(self, policy: Policy) -> None:
        """Creates or replaces a policy.

        It applies to existing queues at once, and to new ones from the start.
        """
        known = pb.KnownSettings(level=limits.SETTINGS_LEVEL)
        request = pb.PutPolicyRequest(namespace=self._namespace, policy=policy.to_wire(), known=known)
        await calls.require_settings_level(self._core, self._namespace, request.policy.settings)
        await self._core.call(rpc.PUT_POLICY, request, Idempotency.IDEMPOTENT)

    async def delete_policy(self, name: str) -> None:
        """Deletes a policy. Its settings no longer apply to any queue."""
        request = pb.DeletePolicyRequest(namespace=self._namespace, name=name)
        await self._core.call(rpc.DELETE_POLICY, request, Idempotency.NOT_IDEMPOTENT)

    async def policies(self) -> list[Policy]:
        """Returns the policies of the namespace, sorted by name. Linearizable."""
        request = pb.ListPoliciesRequest(namespace=self._namespace)
        response = await self._core.call(rpc.LIST_POLICIES, request, Idempotency.READ_ONLY)
        return [Policy.from_wire(one) for one in response.policies]

    async def queue_info(self, name: str) -> QueueInfo:
        """Returns the settings, counts and consumers of a queue. Linearizable."""
        request = pb.GetQueueRequest(namespace=self._namespace, name=name)
        info = await self._core.call(rpc.GET_QUEUE, request, Idempotency.READ_ONLY, QueueKey(self._namespace, name))
        return QueueInfo.from_wire(info)

    async def list_queues_page(self, page_size: int = 100, page_token: str = "") -> tuple[list[Queue], str]:
        """Returns a page of queues, sorted by name, and the next page token (empty on the last page)."""
        request = pb.ListQueuesRequest(namespace=self._namespace, page_size=page_size, page_token=page_token)
        response = await self._core.call(rpc.LIST_QUEUES, request, Idempotency.READ_ONLY)
        return [Queue.from_wire(queue) for queue in response.queues], response.next_page_token

    async def list_queues(self) -> list[Queue]:
        """Returns all queues of the namespace, sorted by name."""
        queues, token = await self.list_queues_page(limits.PAGE_SIZE)
        while token:
            page, token = await self.list_queues_page(limits.PAGE_SIZE, token)
            queues += page
        return queues

    async def status(self, address: str | None = None) -> ClusterStatus:
        """Returns the nodes, Raft groups and leaders, as seen by the node at `address` or by any node."""
        target = None if address is None else self._core.router.target_at(address)
        return ClusterStatus.from_wire(
            await self._core.call(rpc.STATUS, pb.StatusRequest(), Idempotency.READ_ONLY, only_target=target)
        )

    async def status_of(self, node: int) -> ClusterStatus:
        """Returns the cluster status as seen by the given node. The called node forwards the request.

        :raises Unavailable: that node is unreachable. The call is not retried.
        :raises Other: with the reason ``UNSUPPORTED``, if the called node is too old to forward the call.
        """
        request = pb.StatusRequest(node=node)
        status = await self._core.call(rpc.STATUS, request, Idempotency.READ_ONLY, final_reason="PEER_UNREACHABLE")
        if node not in (0, status.node):
            message = f"node {status.node} runs an older version, which cannot ask node {node}"
            raise errors.Other(message, reason="UNSUPPORTED")
        return ClusterStatus.from_wire(status)

    async def standbys(self) -> list[StandbyNode]:
        """Returns the standby nodes and their lag. Works with both cluster members and standby nodes."""
        response = await self._core.call(rpc.GET_STANDBYS, pb.GetStandbysRequest(), Idempotency.READ_ONLY)
        return [StandbyNode.from_wire(node) for node in response.nodes]

    async def promote(
        self, *, dry_run: bool = False, force: bool = False, stop_first_region: bool = False, rehearsal: bool = False
    ) -> Promotion:
        """Promotes the standby region that this client is connected to into an independent cluster.

        This cannot be undone. Call it until `waits_for` is `None`. Use the client without `connect` or
        `with`, because these wait for a node that serves requests.

        :param force: promote despite objections, except that the first region serves.
        :param stop_first_region: promote although the first region serves, and stop it permanently.
        :param rehearsal: never stop the first region. Both clusters then deliver the same messages.
        """
        request = pb.PromoteRequest(dry_run=True, force=force, stop_first_region=stop_first_region, rehearsal=rehearsal)
        # An older node would ignore the field, and stop the first region.
        if rehearsal and not (await self._core.call(rpc.PROMOTE, request, Idempotency.IDEMPOTENT)).is_rehearsal:
            raise errors.Other("this standby runs a version that cannot rehearse a promotion", reason="UNSUPPORTED")
        request.dry_run = dry_run
        return Promotion.from_wire(await self._core.call(rpc.PROMOTE, request, Idempotency.IDEMPOTENT))

    async def add_shards(self, total: int) -> int:
        """Adds shards until the cluster has `total`, and waits until they accept queues. Safe to retry.

        Returns the number of shards. A cluster that already has more is left unchanged. Requires feature
        level 9.
        """
        request = pb.AddShardsRequest(total=total)
        now = await self._core.call(rpc.ADD_SHARDS, request, Idempotency.IDEMPOTENT)
        with _after_acceptance():
            while now.total < total or any(shard <= total for shard in now.founding):
                await asyncio.sleep(_SHARDS_POLL_S)
                now = await self._core.call(rpc.ADD_SHARDS, request, Idempotency.IDEMPOTENT)
        return int(now.total)

    async def move_queue(self, name: str, shard: int) -> None:
        """Moves a queue or topic to another shard, and waits until it is there. The balancer leaves it there.

        :raises Invalid: the queue was not moved; the error message says why.
        :raises OutcomeUnknown: the move has begun, and the cluster has stopped responding.
        """
        if shard == 0:
            raise errors.Invalid("there is no shard 0: shards are numbered from 1")
        request = pb.MoveQueueRequest(namespace=self._namespace, name=name, shard=shard)
        now = await self._core.call(rpc.MOVE_QUEUE, request, Idempotency.IDEMPOTENT)
        # 0 only asks for the progress.
        request.shard = 0
        with _after_acceptance():
            while now.moving:
                await asyncio.sleep(_SHARDS_POLL_S)
                now = await self._core.call(rpc.MOVE_QUEUE, request, Idempotency.IDEMPOTENT)
        if now.shard != shard:
            raise errors.Invalid(now.failure or "the move was superseded by another one")

    async def balance_queues(self, enabled: bool, *, queue: str | None = None) -> None:
        """Enables or disables automatic balancing for the cluster or one queue. Requires feature level 9."""
        if queue == "":
            raise errors.Invalid("the name of the queue is empty")
        request = pb.BalanceQueuesRequest(namespace=self._namespace, name=queue, enabled=enabled)
        await self._core.call(rpc.BALANCE_QUEUES, request, Idempotency.IDEMPOTENT)

    async def topology(self, queue: str) -> Topology:
        """Returns the leader of a queue's shard, and the addresses of all nodes."""
        request = pb.TopologyRequest(namespace=self._namespace, queue=queue)
        return Topology.from_wire(await self._core.call(rpc.TOPOLOGY, request, Idempotency.READ_ONLY))

    async def create_access_key(self, name: str) -> AccessKey:
        """Returns the access key of a user: ``user:NAME``, ``cert:URI`` or ``token:SUBJECT``.

        Every call returns the same key until that key is revoked.

        :raises Invalid: the user has no access entry, or the nodes are not configured for access keys.
        """
        request = access_pb2.CreateAccessKeyRequest(name=name)
        response = await self._core.call(rpc.CREATE_ACCESS_KEY, request, Idempotency.IDEMPOTENT)
        return AccessKey(response.id, response.secret)

    async def revoke_access_keys(self, name: str) -> None:
        """Revokes the access key of a user. The next :meth:`create_access_key` returns a new key.

        The call is not retried when its response is lost, because a delayed copy could revoke the next key.
        """
        request = access_pb2.RevokeAccessKeysRequest(name=name)
        await self._core.call(rpc.REVOKE_ACCESS_KEYS, request, Idempotency.NOT_IDEMPOTENT)
