"""The asyncio client: unary calls, and factories for producers, consumers and receivers."""

from __future__ import annotations

import asyncio
import copy
import logging
import weakref
from collections.abc import Callable, Iterable, Sequence
from types import TracebackType

import grpc

from phalanx import errors, limits
from phalanx._core import calls, numbered, rpc
from phalanx._core.call import Core, Idempotency, random_id
from phalanx._core.consumer_worker import ConsumerOptions, ConsumerWorker, window_of
from phalanx._core.credit_worker import CreditWorker
from phalanx._core.parts import unary
from phalanx._core.parts.consumer import AnyConsumer, PartitionedConsumer
from phalanx._core.parts.credit import AnyCredit, PartitionedCredit
from phalanx._core.parts.layout import with_parts
from phalanx._core.parts.producer import AnyProducer, PartitionedProducer
from phalanx._core.producer_worker import ProducerWorker
from phalanx._core.receiver_worker import ReceiverWorker
from phalanx._core.router import QueueKey
from phalanx._core.rpc import Settings
from phalanx._core.settle_queue import DAMAGED
from phalanx._core.window import WindowLimits
from phalanx.admin_types import millis
from phalanx.aio.admin import Admin
from phalanx.aio.consumer import Consumer
from phalanx.aio.credit_stream import CreditStream
from phalanx.aio.holds import HoldCalls
from phalanx.aio.producer import Producer
from phalanx.aio.receiver import Receiver
from phalanx.aio.records import Records
from phalanx.aio.requests import Handler, Requester, serve
from phalanx.aio.topic_log import TopicLog
from phalanx.aio.transaction import Transaction
from phalanx.call_types import ReceivedMessage, SettleItem, SettleOutcome
from phalanx.message import Message, MessageLike, Sent, all_to_wire, is_whole, seal, sent_of
from phalanx.v1 import admin_pb2, messages_pb2

_log = logging.getLogger("phalanx")
_Worker = AnyProducer | AnyConsumer | AnyCredit | ReceiverWorker


class Client(HoldCalls):
    """A client of a Phalanx cluster, created from the addresses (``host:port``) of one or more of its nodes.

    The client discovers the leader of each queue and calls it directly; if it cannot, any other node forwards
    the call. Leader changes, lost connections and lost responses neither lose nor duplicate an operation.

    Creating a client does no I/O; :meth:`connect` or the first call connects. Close it, or use
    ``async with``.

    :param addresses: the bootstrap addresses. One is enough; with several, the client can also start while
        some nodes are down. Default: the three nodes of ``phalanx dev``.
    :param namespace: the namespace of the queues.
    :param request_deadline: timeout for one call, retries included, in seconds.
    :param connect_timeout: timeout for setting up one connection, in seconds.
    :param stall_timeout: how long to wait for a node's response before failing over to another node, in
        seconds. So that a slow cluster is still served, the next attempt gets twice the time.
    :param go_to_leader: whether to connect to leaders directly. With `False` the client uses only the given
        addresses, and those nodes forward its calls. Use this behind a load balancer.
    :param credentials: TLS credentials from ``grpc.ssl_channel_credentials``.
    :param user: user name and password, for a cluster with access rules.
    :param token: a function that returns a signed token, for a cluster that trusts its issuer. Called before
        each call.
    :param checksums: send each message with a checksum over its queue and body. A node rejects a message that
        does not match, and consumers nack such a message, whatever their own setting.
    :param calls_per_connection: maximum number of concurrent calls per connection, open consumers and
        producers included. Further calls use another connection. It must be less than ``limits.streams`` of
        the nodes, which is 256 by default.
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
        if isinstance(addresses, str):
            addresses = [addresses]
        addresses = list(addresses)
        settings = Settings(
            request_deadline=request_deadline,
            connect_timeout=connect_timeout,
            stall_timeout=stall_timeout,
            go_to_leader=go_to_leader,
            credentials=credentials,
            checksums=checksums,
            calls_per_connection=calls_per_connection,
        )
        self._addresses = addresses
        #: Whether :meth:`close` closes the connections.
        self._owns_connections = True
        #: The namespace of all queues and topics that this client uses.
        self.namespace = namespace
        self._use(Core(addresses, settings, rpc.login(user, token, credentials is not None, addresses)))

    def _use(self, core: Core) -> None:
        self._core = core
        self._handles: weakref.WeakSet[_Worker] = weakref.WeakSet()
        #: Administration of queues, topics and the cluster.
        self.admin = Admin(core, self.namespace)
        #: The record store: small key-value entries that programs share through the cluster.
        self.records = Records(core, self.namespace)
        self._requester: Requester | None = None
        self._requester_lock: asyncio.Lock | None = None

    def with_token(self, token: Callable[[], str]) -> Client:
        """Returns a client that authenticates with a signed token, and is otherwise like this one.

        `token` is called before each call. The new client shares the connections of this one, so a program
        that serves many users can create one for each request. It needs no `close`, unless it has opened
        producers or consumers, and its connections are closed with this client.

        :raises ValueError: the token would be sent unencrypted to another machine.
        """
        return self._for_caller(None, token)

    def with_user(self, name: str, password: str) -> Client:
        """Returns a client that authenticates with a user name and password. See :meth:`with_token`."""
        return self._for_caller((name, password), None)

    def _for_caller(self, user: tuple[str, str] | None, token: Callable[[], str] | None) -> Client:
        is_encrypted = self._core.settings.credentials is not None
        login = rpc.login(user, token, is_encrypted, self._addresses)
        other = copy.copy(self)
        other._owns_connections = False
        other._use(self._core.for_caller(login))
        return other

    async def connect(self) -> Client:
        """Waits until one of the nodes responds.

        :raises Unavailable: no node responded within 10 s.
        """
        deadline = min(self._core.settings.request_deadline, limits.CONNECT_DEADLINE_S)
        # A user may have permissions in this namespace only.
        request = admin_pb2.TopologyRequest(namespace=self.namespace)
        await self._core.call(rpc.TOPOLOGY, request, Idempotency.READ_ONLY, deadline=deadline)
        return self

    async def close(self) -> None:
        """Closes the client and all its producers, consumers and connections.

        Close producers and consumers first, because this method abandons their pending messages.
        """
        if self._requester is not None:
            await self._requester.close()
        await asyncio.gather(*(handle.abort() for handle in list(self._handles)))
        if self._owns_connections:
            await self._core.close()

    async def __aenter__(self) -> Client:
        return await self.connect()

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()

    async def send(
        self, queue: str, message: MessageLike, *, request_id: bytes | None = None, mandatory: bool = False
    ) -> Sent:
        """Sends one message in a single call. See :meth:`send_batch`."""
        return (await self.send_batch(queue, [message], request_id=request_id, mandatory=mandatory))[0]

    async def send_batch(
        self,
        queue: str,
        messages: Iterable[MessageLike],
        *,
        request_id: bytes | None = None,
        mandatory: bool = False,
    ) -> list[Sent]:
        """Sends a batch to a queue or topic in a single call. Returns one result for each message.

        The batch is appended atomically and in order. The call is retried until its deadline with the same
        request id, so nothing is sent twice. For more than a few messages use a :meth:`producer`.

        :param request_id: 16 bytes. Retrying the call with the same id, even from another process, does not
            send again. The server remembers ids for at least two minutes. Default: random.
        :param mandatory: for topics: reject the batch unless every message matches a subscription.
        :raises Unroutable: a mandatory message matches no subscription.
        :raises OutcomeUnknown: no response arrived, and the batch may have been appended. Every other error
            means that it was not.
        """
        wire = all_to_wire(messages)
        request = messages_pb2.SendRequest(messages=wire, request_id=request_id or random_id(), mandatory=mandatory)
        response = await unary.send(self._core, self._key(queue), request)
        return list(sent_of(response, len(wire)))

    async def send_numbered(
        self, queue: str, messages: Iterable[MessageLike], *, producer_id: bytes, number: int
    ) -> list[Sent]:
        """Sends a batch of 1 to 1,024 messages idempotently, with a producer id and number that you persist.

        Retrying the call, even from another process, does not send again. The queue remembers a producer
        until it has been idle for 7 days, or less if the nodes are short of memory.

        :param producer_id: 16 random bytes.
        :param number: 1 for the first batch, incremented after each confirmed batch.
        :raises QueueFull: the batch was not appended, and its number is used up.
        :raises Invalid: the batch was not appended. Continue with a new producer id.
        :raises Error: any other error says nothing about earlier attempts. Retry the call to learn the
            outcome.
        """
        wire = all_to_wire(messages)
        seal(wire, self._core.settings.sealed_for(self.namespace, queue))
        batch = messages_pb2.ProducerBatch(number=number, messages=wire)
        return await numbered.send(self._core, self._key(queue), producer_id, batch)

    async def cancel_scheduled(self, queue: str, sequences: Iterable[int]) -> list[int]:
        """Cancels delayed messages of a queue or topic that are not due yet.

        Returns the sequences of the cancelled messages. The others were already due or gone. Requires only
        permission to send, and feature level 9. A topic must have ``keep_scheduled`` set.
        """
        return await unary.cancel_scheduled(self._core, self._key(queue), list(sequences))

    async def receive_as(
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

        Use this in programs such as gateways, where a message may be settled minutes later and by another
        process: keep the consumer's id and the tokens, and call :meth:`settle_as`. Nothing runs in the
        background: no lease is extended, and dropping a message does not return it to the queue. Any number
        of processes may share a consumer id. Messages of one ordering group may be leased to the same
        consumer together.

        Cancelling the call ends it on the server too. Messages that it has already leased are returned by a
        retry with the same `request_id`, or else are redelivered when the leases end.

        :param consumer_id: 16 bytes, such as from :func:`phalanx.random_id`.
        :param max_messages: 1 to 1,024.
        :param wait: how long to wait for the first message, in seconds, at most 20.
        :param lease: lease of the deliveries, in seconds, at most 12 h. Default: the queue's lease.
        :param request_id: 16 bytes. A retry of the call under the same id gets what the first one leased. The
            server remembers ids for at least two minutes. Default: random.
        :param auto_ack: at most once: the server acknowledges messages as it delivers them.
        :param sequences: receives the parked messages with these sequences instead of those that are ready.
        :param held_group: only messages of the group that the consumer holds, see :meth:`hold_group`.
            Requires feature level 9, as do `keep_parked` and `include_ready`.
        :param keep_parked: with `sequences`: a message is parked again when it is returned or its lease ends.
        :param dead_letter_at_receive: a message that has exhausted its attempts is dead-lettered when such a
            receive reaches it, and not when its lease ends. Ignored below feature level 10, as are
            `renew_on_repeat` and `expire_deferred`.
        :param renew_on_repeat: a retry with the same request id restarts the leases.
        :param expire_deferred: with `sequences`: a deferred message expires now if its time has passed.
        :param include_ready: with `sequences`: also ready messages, unless their group holds them back.
        :param selector: only messages that match this filter, see :meth:`consumer`.
        :raises OutcomeUnknown: no response arrived, and messages may have been leased.
        """
        if wait > limits.RECEIVE_WAIT_MAX_S:
            raise errors.Invalid(f"wait: must be at most {limits.RECEIVE_WAIT_MAX_S} s, not {wait} s")
        chosen = list(sequences)
        request = messages_pb2.ReceiveRequest(
            consumer_id=consumer_id,
            request_id=request_id or b"",
            max_messages=limits.RECEIVE_MESSAGES_MAX if chosen else max_messages,
            lease_ms=millis(lease),
            auto_ack=auto_ack,
            sequences=chosen,
            held_group=held_group,
            selector=selector,
            keep_parked=keep_parked,
            dead_letter_at_receive=dead_letter_at_receive,
            renew_on_repeat=renew_on_repeat,
            expire_deferred=expire_deferred,
            include_ready=include_ready,
        )
        response, _ = await unary.receive(self._core, self._key(queue), request, wait)
        deliveries = response.deliveries
        damaged = [delivery.token for delivery in deliveries if not is_whole(delivery.message)]
        if damaged:
            _log.error("messages of %s that do not match their checksums are returned to the queue", queue)
            try:
                await self.settle_as(queue, consumer_id, [SettleItem(token, DAMAGED) for token in damaged])
            except errors.Error as error:
                _log.debug("cannot return corrupt messages, which are redelivered when their leases end: %s", error)
        return [ReceivedMessage.from_wire(one, response.ready) for one in deliveries if one.token not in damaged]

    async def settle_as(self, queue: str, consumer_id: bytes, items: Iterable[SettleItem]) -> list[SettleOutcome]:
        """Settles deliveries that the consumer `consumer_id` received. Returns one outcome for each item.

        Use this when you have only the token of a delivery, for example because another process received it.
        Settling again returns the same outcome for as long as the queue remembers the consumer: at least for
        its reconnect grace period after the consumer's last call. Only the newest outcomes are kept for more
        than 10 minutes.

        :raises OutcomeUnknown: no response arrived. The call can be retried.
        """
        return await unary.settle(self._core, self._key(queue), consumer_id, list(items))

    async def producer(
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

        :param window: maximum number of messages in the window, waiting and unconfirmed together. `enqueue`
            waits while it is full.
        :param window_bytes: maximum number of payload bytes in the window. One message is always allowed,
            regardless of its size.
        :param coalesce: maximum number of messages that share a batch if they are waiting at the same moment.
            A batch is appended or rejected atomically. With 1 each message is a batch of its own. Default:
            64, or 1,024 with `stop_on_refusal`.
        :param send_deadline: timeout from `enqueue` to the confirmation, in seconds. After it the send fails:
            with an unknown outcome if the message may have been sent, otherwise with `Unavailable`.
        :param open_deadline: timeout for this call, in seconds.
        :param mandatory: for topics: reject a batch, with `Unroutable`, unless each of its messages matches a
            subscription.
        :param stop_on_refusal: stop at the first message that fails. The queue then has all messages before
            that one and none after it, and later sends fail with `ProducerStopped`, which names the failure.
            Only one batch at a time is unconfirmed, so sending is somewhat slower. Without this option a
            rejection affects only its own batch.
        """
        if coalesce is None:
            coalesce = limits.BATCH_MESSAGES_MAX if stop_on_refusal else limits.COALESCE_MESSAGES
        coalesce = min(max(coalesce, 1), limits.BATCH_MESSAGES_MAX)
        sealed_for = self._core.settings.sealed_for(self.namespace, queue)
        window = max(window, 1)
        window_bytes = max(window_bytes, 1)
        bounds = WindowLimits(window, window_bytes, coalesce, send_deadline, mandatory, sealed_for, stop_on_refusal)
        key = self._key(queue)

        async def open_worker(parts: Sequence[QueueKey]) -> AnyProducer:
            worker: AnyProducer = (
                PartitionedProducer(self._core, parts, bounds) if parts else ProducerWorker(self._core, key, bounds)
            )
            self._handles.add(worker)
            await worker.open(open_deadline)
            return worker

        return Producer(await with_parts(self._core, key, open_worker))

    async def consumer(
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
        """Opens a consumer, which streams deliveries from a queue or subscription.

        :param window: maximum number of messages in flight, including those that wait in the client. Settling
            one makes room for the next. With 1, messages are processed strictly in the order of the queue.
        :param window_bytes: maximum number of payload bytes in flight. One delivery is always allowed,
            regardless of its size.
        :param lease: lease of the deliveries, in seconds, at most 12 h. Default: the queue's lease.
        :param name: a display name, shown in listings.
        :param consumer_id: a fixed id of 16 bytes. A consumer that restarts with the same id takes over the
            deliveries of its previous instance. Two consumers that run at the same time with one id keep
            replacing each other. Default: random.
        :param max_processing: how long the client extends leases automatically, in seconds. The time runs
            from the arrival of a delivery, and starts again when the application takes it. `None`: never.
        :param settle_deadline: timeout for the response to a settle, in seconds. After it the outcome is
            reported as unknown.
        :param open_deadline: timeout for this call, in seconds.
        :param priority: consumers with a lower priority get messages only while the window of this one is
            full; on a queue with a single active consumer, none at all.
        :param auto_ack: at-most-once delivery: each message is acknowledged before you see it. Messages in
            flight are lost if this process dies, and no message is delivered twice.
        :param exclusive: be the only consumer of the queue. The call fails if there is another one, and
            others are rejected until this one has closed or its reconnect grace period is over.
        :param keep_leases: when the consumer disconnects, its leases last until their deadlines, so that any
            process can still settle them with :meth:`settle_as`.
        :param selector: only messages that match this filter, such as ``region = 'eu'``. The others stay
            where they are. Requires feature level 9.
        """
        if selector:
            await calls.require_holds_level(self._core, self._key(queue), "selector")
        options = ConsumerOptions(
            consumer_id,
            name,
            window,
            window_bytes,
            millis(lease),
            max_processing,
            settle_deadline,
            priority,
            auto_ack,
            exclusive,
            keep_leases,
            selector,
        )
        key = self._key(queue)

        async def open_worker(parts: Sequence[QueueKey]) -> AnyConsumer:
            worker: AnyConsumer = (
                PartitionedConsumer(self._core, key, parts, options)
                if parts
                else ConsumerWorker(self._core, key, options)
            )
            self._handles.add(worker)
            await worker.open(open_deadline)
            return worker

        return Consumer(await with_parts(self._core, key, open_worker))

    async def credit_stream(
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
        await calls.require_holds_level(self._core, self._key(queue), "credit")
        attach = messages_pb2.ConsumerAttach(
            namespace=self.namespace,
            queue=queue,
            consumer_id=consumer_id or random_id(),
            name=name,
            window=window_of(max(window, 1), window_bytes),
            lease_ms=millis(lease),
            keep_leases=True,
            held_group=held_group,
            selector=selector,
            with_credit=True,
        )
        key = self._key(queue)

        async def open_worker(parts: Sequence[QueueKey]) -> AnyCredit:
            worker: AnyCredit = (
                PartitionedCredit(self._core, parts, attach, open_deadline)
                if parts
                else CreditWorker(self._core, attach, open_deadline)
            )
            self._handles.add(worker)
            await worker.open()
            return worker

        return CreditStream(await with_parts(self._core, key, open_worker))

    def receiver(
        self, queue: str, *, lease: float | None = None, auto_ack: bool = False, selector: str = ""
    ) -> Receiver:
        """Creates a receiver, which polls with unary calls instead of a stream.

        `lease` overrides the queue's lease, in seconds.

        `auto_ack` is at-most-once delivery: the server acknowledges messages as it delivers them. If a
        response is lost, so are its messages.
        """
        worker = ReceiverWorker(self._core, self._key(queue), millis(lease), auto_ack, selector)
        self._handles.add(worker)
        return Receiver(worker)

    def log(self, topic: str) -> TopicLog:
        """Returns a handle for appending to a topic and reading it by offset."""
        return TopicLog(self._core, self.namespace, topic)

    def transaction(self) -> Transaction:
        """Starts a transaction. Its ``commit`` settles deliveries and sends messages atomically."""
        return Transaction(self._core, self.namespace)

    async def requester(self) -> Requester:
        """Opens a requester, which has its own reply queue.

        :meth:`request` opens and reuses one automatically.
        """
        return await Requester.open(self)

    async def request(self, queue: str, message: MessageLike, *, deadline: float = 30.0) -> Message:
        """Sends a request to a queue and waits for its reply. `deadline` is the total timeout, in seconds.

        The first request of a client creates its reply queue, and later ones reuse it.

        :raises OutcomeUnknown: no reply came in time. The request may have been processed, or may still be.
        """
        if self._requester_lock is None:
            # Created here, because a lock belongs to the event loop on which the client is used.
            self._requester_lock = asyncio.Lock()
        async with self._requester_lock:
            if self._requester is None or self._requester.is_over:
                self._requester = await self.requester()
        return await self._requester.request(queue, message, deadline=deadline)

    async def serve(
        self, queue: str, handler: Handler, *, limit: int = 1, nack_delay: float = limits.NACK_DELAY_S
    ) -> None:
        """Serves requests from a queue: calls `handler` for each, and sends its result as the reply.

        Runs until it is cancelled.

        Up to `limit` requests are processed at a time. A request is acknowledged once its reply is on disk on
        a majority of the replicas, so a process that dies loses none. A request may be processed twice; the
        requester takes the first reply. If the handler raises an error, the request is redelivered after
        `nack_delay` seconds. Any number of processes may serve the same queue.
        """
        await serve(self, queue, handler, limit, nack_delay)

    def _key(self, queue: str) -> QueueKey:
        return QueueKey(self.namespace, queue)
