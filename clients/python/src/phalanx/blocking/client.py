"""The blocking client and its administration methods."""

from __future__ import annotations

import copy
import logging
from collections.abc import Callable, Iterable
from types import TracebackType

import grpc

from phalanx import aio, errors, limits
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
from phalanx.annotation_types import AnnotationsLike
from phalanx.blocking import loop
from phalanx.blocking.access import AccessAdmin
from phalanx.blocking.bindings import BindingAdmin
from phalanx.blocking.consumer import Consumer, Delivery, Receiver
from phalanx.blocking.credit_stream import CreditStream
from phalanx.blocking.holds import HoldCalls
from phalanx.blocking.peek import PeekAdmin
from phalanx.blocking.producer import Producer
from phalanx.blocking.records import Records
from phalanx.blocking.stats import StatsAdmin
from phalanx.blocking.topic_log import TopicLog
from phalanx.blocking.topics import TopicAdmin
from phalanx.blocking.transaction import Transaction
from phalanx.call_types import ReceivedMessage, SettleItem, SettleOutcome
from phalanx.message import Message, MessageLike, Sent, as_message, reply_of
from phalanx.standby_types import Promotion, StandbyNode

_log = logging.getLogger("phalanx")


class Client(HoldCalls):
    """A client of a Phalanx cluster, created from the addresses (``host:port``) of one or more of its nodes.

    The parameters are those of :class:`phalanx.aio.Client`. Calls block until they are done, and the client
    is thread-safe. Creating a client does no I/O; :meth:`connect` or the first call connects. Close it, or
    use ``with``. A client cannot be used in a forked process.
    """

    def __init__(
        self,
        addresses: Iterable[str] = limits.DEFAULT_ADDRESSES,
        *,
        namespace: str = "default",
        request_deadline: float = limits.REQUEST_DEADLINE_S,
        connect_timeout: float = limits.CONNECT_TIMEOUT_S,
        stall_timeout: float = limits.STALL_TIMEOUT_S,
        go_to_leader: bool = True,
        credentials: grpc.ChannelCredentials | None = None,
        user: tuple[str, str] | None = None,
        token: Callable[[], str] | None = None,
        checksums: bool = False,
        calls_per_connection: int = limits.CALLS_PER_CONNECTION,
    ) -> None:
        self._aio = aio.Client(
            addresses,
            namespace=namespace,
            request_deadline=request_deadline,
            connect_timeout=connect_timeout,
            stall_timeout=stall_timeout,
            go_to_leader=go_to_leader,
            credentials=credentials,
            user=user,
            token=token,
            checksums=checksums,
            calls_per_connection=calls_per_connection,
        )
        #: The namespace of all queues and topics that this client uses.
        self.namespace = namespace
        #: Administration of queues, topics and the cluster.
        self.admin = Admin(self._aio.admin)
        #: The record store: small key-value entries that programs share through the cluster.
        self.records = Records(self._aio.records)

    def with_token(self, token: Callable[[], str]) -> Client:
        """Returns a client that authenticates with a signed token, and is otherwise like this one.

        It shares the connections of this one. See :meth:`phalanx.aio.Client.with_token`.
        """
        return self._over(self._aio.with_token(token))

    def with_user(self, name: str, password: str) -> Client:
        """Returns a client that authenticates with a user name and password. See :meth:`with_token`."""
        return self._over(self._aio.with_user(name, password))

    def _over(self, client: aio.Client) -> Client:
        other = copy.copy(self)
        other._aio = client
        other.admin = Admin(client.admin)
        other.records = Records(client.records)
        return other

    def connect(self) -> Client:
        """Waits until one of the nodes responds.

        :raises Unavailable: no node responded within 10 s.
        """
        loop.run(self._aio.connect())
        return self

    def close(self) -> None:
        """Closes the client and all its producers, consumers and connections.

        Close producers and consumers first, because this method abandons their pending messages.
        """
        loop.run(self._aio.close())

    def __enter__(self) -> Client:
        return self.connect()

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def send(
        self, queue: str, message: MessageLike, *, request_id: bytes | None = None, mandatory: bool = False
    ) -> Sent:
        """Sends one message in a single call. See :meth:`send_batch`."""
        return loop.run(self._aio.send(queue, message, request_id=request_id, mandatory=mandatory))

    def send_batch(
        self,
        queue: str,
        messages: Iterable[MessageLike],
        *,
        request_id: bytes | None = None,
        mandatory: bool = False,
    ) -> list[Sent]:
        """Sends a batch to a queue or topic in a single call. Returns one result for each message.

        The batch is appended atomically and in order. The call is retried until its deadline with the same
        request id, so nothing is sent twice. For more than a few messages use a :meth:`producer`. See
        :meth:`phalanx.aio.Client.send_batch`.
        """
        return loop.run(self._aio.send_batch(queue, messages, request_id=request_id, mandatory=mandatory))

    def send_numbered(
        self, queue: str, messages: Iterable[MessageLike], *, producer_id: bytes, number: int
    ) -> list[Sent]:
        """Sends a batch idempotently, even across restarts. See :meth:`phalanx.aio.Client.send_numbered`."""
        return loop.run(self._aio.send_numbered(queue, messages, producer_id=producer_id, number=number))

    def cancel_scheduled(self, queue: str, sequences: Iterable[int]) -> list[int]:
        """Cancels messages that are not due yet. See :meth:`phalanx.aio.Client.cancel_scheduled`."""
        return loop.run(self._aio.cancel_scheduled(queue, sequences))

    def receive_as(
        self,
        queue: str,
        consumer_id: bytes,
        *,
        max_messages: int = 1,
        wait: float = 0.0,
        lease: float | None = None,
        request_id: bytes | None = None,
        auto_ack: bool = False,
        sequences: Iterable[int] = (),
        held_group: bool = False,
        keep_parked: bool = False,
        include_ready: bool = False,
        selector: str = "",
        dead_letter_at_receive: bool = False,
        renew_on_repeat: bool = False,
        expire_deferred: bool = False,
    ) -> list[ReceivedMessage]:
        """Receives messages as the consumer `consumer_id` in a single call, and returns them as plain data.

        See :meth:`phalanx.aio.Client.receive_as`.
        """
        receiving = self._aio.receive_as(
            queue,
            consumer_id,
            max_messages=max_messages,
            wait=wait,
            lease=lease,
            request_id=request_id,
            auto_ack=auto_ack,
            sequences=sequences,
            held_group=held_group,
            selector=selector,
            keep_parked=keep_parked,
            dead_letter_at_receive=dead_letter_at_receive,
            renew_on_repeat=renew_on_repeat,
            expire_deferred=expire_deferred,
            include_ready=include_ready,
        )
        return loop.run(receiving)

    def settle_as(self, queue: str, consumer_id: bytes, items: Iterable[SettleItem]) -> list[SettleOutcome]:
        """Settles deliveries that the consumer `consumer_id` received. Returns one outcome for each item.

        See :meth:`phalanx.aio.Client.settle_as`.
        """
        return loop.run(self._aio.settle_as(queue, consumer_id, items))

    def producer(
        self,
        queue: str,
        *,
        window: int = limits.PRODUCER_WINDOW_MESSAGES,
        window_bytes: int = limits.PRODUCER_WINDOW_BYTES,
        coalesce: int | None = None,
        send_deadline: float = limits.SEND_DEADLINE_S,
        open_deadline: float = limits.OPEN_DEADLINE_S,
        mandatory: bool = False,
        stop_on_refusal: bool = False,
    ) -> Producer:
        """Opens a producer, which sends pipelined, idempotent batches with back-pressure.

        See :meth:`phalanx.aio.Client.producer`.
        """
        opening = self._aio.producer(
            queue,
            window=window,
            window_bytes=window_bytes,
            coalesce=coalesce,
            send_deadline=send_deadline,
            open_deadline=open_deadline,
            mandatory=mandatory,
            stop_on_refusal=stop_on_refusal,
        )
        return Producer(loop.run(opening)._worker)

    def consumer(
        self,
        queue: str,
        *,
        window: int = limits.CONSUMER_WINDOW_MESSAGES,
        window_bytes: int = limits.CONSUMER_WINDOW_BYTES,
        lease: float | None = None,
        name: str = "",
        consumer_id: bytes | None = None,
        max_processing: float | None = limits.MAX_PROCESSING_S,
        settle_deadline: float = limits.SETTLE_DEADLINE_S,
        open_deadline: float = limits.OPEN_DEADLINE_S,
        priority: int = 0,
        auto_ack: bool = False,
        exclusive: bool = False,
        keep_leases: bool = False,
        selector: str = "",
    ) -> Consumer:
        """Opens a consumer, which streams deliveries. See :meth:`phalanx.aio.Client.consumer`."""
        opening = self._aio.consumer(
            queue,
            window=window,
            window_bytes=window_bytes,
            lease=lease,
            name=name,
            consumer_id=consumer_id,
            max_processing=max_processing,
            settle_deadline=settle_deadline,
            open_deadline=open_deadline,
            priority=priority,
            auto_ack=auto_ack,
            exclusive=exclusive,
            keep_leases=keep_leases,
            selector=selector,
        )
        return Consumer(loop.run(opening)._worker)

    def credit_stream(
        self,
        queue: str,
        *,
        consumer_id: bytes | None = None,
        held_group: bool = False,
        selector: str = "",
        window: int = limits.CONSUMER_WINDOW_MESSAGES,
        window_bytes: int = limits.CONSUMER_WINDOW_BYTES,
        lease: float | None = None,
        name: str = "",
        open_deadline: float = limits.OPEN_DEADLINE_S,
    ) -> CreditStream:
        """Opens a consumer with credit-based flow control. It starts with no credit.

        For the parameters see :meth:`consumer` and :meth:`receive_as`. Requires feature level 9.
        """
        opening = self._aio.credit_stream(
            queue,
            consumer_id=consumer_id,
            held_group=held_group,
            selector=selector,
            window=window,
            window_bytes=window_bytes,
            lease=lease,
            name=name,
            open_deadline=open_deadline,
        )
        return CreditStream(loop.run(opening))

    def request(self, queue: str, message: MessageLike, *, deadline: float = 30.0) -> Message:
        """Sends a request to a queue and waits for its reply. See :meth:`phalanx.aio.Client.request`."""
        return loop.run(self._aio.request(queue, message, deadline=deadline))

    def serve(
        self,
        queue: str,
        handler: Callable[[Delivery], MessageLike],
        *,
        count: int | None = None,
        nack_delay: float = limits.NACK_DELAY_S,
    ) -> None:
        """Serves requests from a queue: calls `handler` for each, and sends its result as the reply.

        Processes one request at a time, in this thread, and returns after `count` of them. See
        :meth:`phalanx.aio.Client.serve`.
        """
        with self.consumer(queue, window=1) as consumer:
            for delivery in consumer:
                try:
                    reply = as_message(handler(delivery))
                except Exception:
                    _log.exception("request %s is returned", delivery.sequence)
                    delivery.nack_nowait(nack_delay)
                    continue
                self._reply(delivery, reply)
                if count is not None:
                    count -= 1
                    if count <= 0:
                        return

    def _reply(self, delivery: Delivery, reply: Message) -> None:
        asked = delivery.message
        try:
            if asked.reply_to:
                self.send(asked.reply_to, reply_of(reply, asked, delivery.sequence))
        except errors.QueueNotFound, errors.QueueGone:
            _log.debug("the requester of request %s is gone", delivery.sequence)
        except errors.Invalid:
            # No queue accepts this reply, so processing the request again would not help.
            _log.exception("request %s is rejected", delivery.sequence)
            delivery.reject_nowait()
            return
        try:
            delivery.ack()
        except errors.LeaseOver as error:
            _log.info("request %s will be redelivered: %s", delivery.sequence, error)

    def receiver(
        self, queue: str, *, lease: float | None = None, auto_ack: bool = False, selector: str = ""
    ) -> Receiver:
        """Creates a receiver, which polls with unary calls. See :meth:`phalanx.aio.Client.receiver`."""
        made = loop.on_loop(lambda: self._aio.receiver(queue, lease=lease, auto_ack=auto_ack, selector=selector))
        return Receiver(made._worker)

    def log(self, topic: str) -> TopicLog:
        """Returns a handle for appending to a topic and reading it by offset."""
        return TopicLog(self._aio.log(topic))

    def transaction(self) -> Transaction:
        """Starts a transaction. Its ``commit`` settles deliveries and sends messages atomically."""
        return Transaction(self._aio.transaction())


class Admin(AccessAdmin, TopicAdmin, BindingAdmin, PeekAdmin, StatsAdmin):
    """Administers the queues and topics of one namespace, and the cluster.

    Available as ``client.admin``. See :class:`phalanx.aio.Admin`.
    """

    def __init__(self, admin: aio.Admin) -> None:
        self._aio = admin

    def create_queue(
        self,
        name: str,
        settings: QueueSettings | None = None,
        *,
        colocate_with: str = "",
        annotations: AnnotationsLike | None = None,
        owner: str = "",
    ) -> Queue:
        """Creates a queue. If a queue with the same name and settings already exists, returns that one."""
        creating = self._aio.create_queue(
            name, settings, colocate_with=colocate_with, annotations=annotations, owner=owner
        )
        return loop.run(creating)

    def update_queue(
        self,
        name: str,
        settings: QueueSettings,
        *,
        if_version: int | None = None,
        annotations: AnnotationsLike | None = None,
    ) -> Queue:
        """Replaces all settings of a queue, and its annotations if some are given.

        With `if_version`, only if the queue still has that version.
        """
        return loop.run(self._aio.update_queue(name, settings, if_version=if_version, annotations=annotations))

    def delete_queue(self, name: str) -> None:
        """Deletes a queue with its messages. Returns when the name can be used again."""
        loop.run(self._aio.delete_queue(name))

    def purge_queue(self, name: str, *, keep_in_flight: bool = False, forget_deduplication_ids: bool = False) -> int:
        """Removes all messages and returns their number. See :meth:`phalanx.aio.Admin.purge_queue`."""
        purging = self._aio.purge_queue(
            name, keep_in_flight=keep_in_flight, forget_deduplication_ids=forget_deduplication_ids
        )
        return loop.run(purging)

    def delete_messages(self, name: str, sequences: Iterable[int]) -> DeletedMessages:
        """Deletes up to 16,384 messages by sequence, including delayed and parked ones."""
        return loop.run(self._aio.delete_messages(name, sequences))

    def redrive(self, name: str, sequences: Iterable[int] = ()) -> int:
        """Makes parked messages available again: those with the given sequences, or all. Returns their
        number.
        """
        return loop.run(self._aio.redrive(name, sequences))

    def run_on_selection(
        self, name: str, action: str = "count", which: Selection | None = None, *, to: str | None = None
    ) -> SelectionProgress:
        """Counts, deletes, redrives or moves selected messages of a queue. Returns the counts."""
        return loop.run(self._aio.run_on_selection(name, action, which, to=to))

    def sift(
        self, name: str, action: str = "count", which: Selection | None = None, *, to: str | None = None
    ) -> SelectionProgress:
        """An alias of :meth:`run_on_selection`, kept for compatibility."""
        return self.run_on_selection(name, action, which, to=to)

    def put_schedule(self, queue: str, schedule: Schedule) -> None:
        """Creates or replaces a schedule, which sends a message each time its cron expression fires.

        Each firing sends exactly one message.
        """
        loop.run(self._aio.put_schedule(queue, schedule))

    def pause_schedule(self, queue: str, name: str, paused: bool = True) -> None:
        """Pauses or resumes a schedule. Firings that were missed during the pause are skipped."""
        loop.run(self._aio.pause_schedule(queue, name, paused))

    def delete_schedule(self, queue: str, name: str) -> None:
        """Deletes a schedule. Messages that it has sent stay in the queue."""
        loop.run(self._aio.delete_schedule(queue, name))

    def schedules(self, queue: str) -> list[ScheduleInfo]:
        """Returns the schedules of a queue, sorted by name. Linearizable."""
        return loop.run(self._aio.schedules(queue))

    def put_policy(self, policy: Policy) -> None:
        """Creates or replaces a policy.

        It applies to existing queues at once, and to new ones from the start.
        """
        loop.run(self._aio.put_policy(policy))

    def delete_policy(self, name: str) -> None:
        """Deletes a policy. Its settings no longer apply to any queue."""
        loop.run(self._aio.delete_policy(name))

    def policies(self) -> list[Policy]:
        """Returns the policies of the namespace, sorted by name. Linearizable."""
        return loop.run(self._aio.policies())

    def queue_info(self, name: str) -> QueueInfo:
        """Returns the settings, counts and consumers of a queue. Linearizable."""
        return loop.run(self._aio.queue_info(name))

    def list_queues_page(self, page_size: int = 100, page_token: str = "") -> tuple[list[Queue], str]:
        """Returns a page of queues, sorted by name, and the next page token (empty on the last page)."""
        return loop.run(self._aio.list_queues_page(page_size, page_token))

    def list_queues(self) -> list[Queue]:
        """Returns all queues of the namespace, sorted by name."""
        return loop.run(self._aio.list_queues())

    def status(self, address: str | None = None) -> ClusterStatus:
        """Returns the nodes, Raft groups and leaders, as seen by the node at `address` or by any node."""
        return loop.run(self._aio.status(address))

    def status_of(self, node: int) -> ClusterStatus:
        """Returns the cluster status as seen by the given node. The called node forwards the request."""
        return loop.run(self._aio.status_of(node))

    def standbys(self) -> list[StandbyNode]:
        """Returns the standby nodes and their lag. Works with both cluster members and standby nodes."""
        return loop.run(self._aio.standbys())

    def promote(
        self, *, dry_run: bool = False, force: bool = False, stop_first_region: bool = False, rehearsal: bool = False
    ) -> Promotion:
        """Promotes a standby region into an independent cluster. See :meth:`phalanx.aio.Admin.promote`."""
        return loop.run(
            self._aio.promote(dry_run=dry_run, force=force, stop_first_region=stop_first_region, rehearsal=rehearsal)
        )

    def add_shards(self, total: int) -> int:
        """Adds shards until the cluster has `total`, waits until they accept queues, and returns their
        number.
        """
        return loop.run(self._aio.add_shards(total))

    def move_queue(self, name: str, shard: int) -> None:
        """Moves a queue or topic to another shard, and waits until it is there."""
        loop.run(self._aio.move_queue(name, shard))

    def balance_queues(self, enabled: bool, *, queue: str | None = None) -> None:
        """Enables or disables automatic balancing for the cluster or for one queue."""
        loop.run(self._aio.balance_queues(enabled, queue=queue))

    def topology(self, queue: str) -> Topology:
        """Returns the leader of a queue's shard, and the addresses of all nodes."""
        return loop.run(self._aio.topology(queue))

    def create_access_key(self, name: str) -> AccessKey:
        """Returns the access key of a user: ``user:NAME``, ``cert:URI`` or ``token:SUBJECT``."""
        return loop.run(self._aio.create_access_key(name))

    def revoke_access_keys(self, name: str) -> None:
        """Revokes the access key of a user. The next :meth:`create_access_key` returns a new key."""
        loop.run(self._aio.revoke_access_keys(name))
