"""Request and reply over queues."""

from __future__ import annotations

import asyncio
import functools
import logging
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from phalanx import errors, limits
from phalanx._core.call import random_id
from phalanx.admin_types import QueueSettings
from phalanx.aio.consumer import Consumer, Delivery
from phalanx.message import Message, MessageLike, as_message, reply_of, with_reply_to

if TYPE_CHECKING:
    from phalanx.aio.client import Client

_log = logging.getLogger("phalanx")

#: Processes a request: returns the reply, or raises an error.
Handler = Callable[[Delivery], Awaitable[MessageLike]]


class Requester:
    """Sends requests and waits for their replies. Created by ``client.requester``.

    It has a reply queue of its own, which is deleted when it is closed. Close it, or use ``async with``.
    """

    def __init__(self, client: Client, queue: str, consumer: Consumer) -> None:
        self._client = client
        self._queue = queue
        self._consumer = consumer
        self._waiting: dict[str, asyncio.Future[Message]] = {}
        self._task = asyncio.ensure_future(self._dispatch_replies())

    @classmethod
    async def open(cls, client: Client) -> Requester:
        """Creates the reply queue."""
        identity = random_id()
        queue = f"~reply.{identity.hex()}"
        settings = QueueSettings(expires=limits.REPLY_QUEUE_EXPIRES_S, exclusive=True)
        await client.admin.create_queue(queue, settings)
        consumer = await client.consumer(queue, consumer_id=identity, name="replies", window=limits.REPLIES_WINDOW)
        return cls(client, queue, consumer)

    async def request(self, queue: str, message: MessageLike, *, deadline: float = 30.0) -> Message:
        """Sends a request to a queue and waits for its reply. `deadline` is the total timeout, in seconds.

        :raises OutcomeUnknown: no reply came in time. The request may have been processed, or may still be.
        """
        request_message = with_reply_to(message, self._queue, random_id().hex())
        if self._task.done():
            raise errors.Unavailable("the reply queue is gone")
        if len(self._waiting) >= limits.REQUESTS_MAX:
            raise errors.Unavailable(f"too many requests: {limits.REQUESTS_MAX} are waiting for their replies")
        if request_message.correlation_id in self._waiting:
            raise errors.Invalid(f"another request with correlation id {request_message.correlation_id!r} is pending")
        reply: asyncio.Future[Message] = asyncio.get_running_loop().create_future()
        self._waiting[request_message.correlation_id] = reply

        async def ask() -> Message:
            await self._client.send(queue, request_message)
            return await reply

        try:
            return await asyncio.wait_for(ask(), deadline)
        except TimeoutError:
            raise errors.OutcomeUnknown(f"no reply within {deadline:g} s") from None
        finally:
            self._waiting.pop(request_message.correlation_id, None)

    async def close(self) -> None:
        """Stops receiving replies, and deletes the reply queue."""
        self._task.cancel()
        await asyncio.gather(self._task, return_exceptions=True)
        try:
            await self._consumer.close()
            await self._client.admin.delete_queue(self._queue)
        except errors.Error as error:
            _log.debug("the reply queue %s expires: %s", self._queue, error)

    async def __aenter__(self) -> Requester:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    @property
    def is_over(self) -> bool:
        """Whether the requester has ended, so that no more replies can arrive."""
        return self._task.done()

    async def _dispatch_replies(self) -> None:
        try:
            async for delivery in self._consumer:
                waiting = self._waiting.get(delivery.message.correlation_id)
                if waiting is not None and not waiting.done():
                    waiting.set_result(delivery.message)
                # If the acknowledgement is lost, the reply is redelivered and ignored.
                delivery.ack_nowait()
        finally:
            for waiting in self._waiting.values():
                if not waiting.done():
                    waiting.set_exception(errors.OutcomeUnknown("no reply: the reply queue is gone"))


async def serve(client: Client, queue: str, handler: Handler, limit: int, nack_delay: float) -> None:
    """See :meth:`phalanx.aio.Client.serve`."""
    last_task_by_group: dict[bytes | str, asyncio.Task[None]] = {}
    tasks: set[asyncio.Task[None]] = set()

    async def answer(delivery: Delivery, before: asyncio.Task[None] | None) -> None:
        if before is not None:
            # Requests of one group are processed one after the other.
            await asyncio.gather(before, return_exceptions=True)
        if delivery.is_lost:
            return
        try:
            reply = as_message(await handler(delivery))
            if delivery.message.reply_to:
                try:
                    await client.send(delivery.message.reply_to, reply_of(reply, delivery.message, delivery.sequence))
                except errors.QueueNotFound, errors.QueueGone:
                    _log.debug("the requester of request %s is gone", delivery.sequence)
            await delivery.ack()
        except errors.LeaseOver as error:
            _log.info("request %s will be redelivered: %s", delivery.sequence, error)
        except errors.Invalid:
            # No queue accepts this reply, so processing the request again would not help.
            _log.exception("request %s is rejected", delivery.sequence)
            delivery.reject_nowait()
        except Exception:
            _log.exception("request %s is returned", delivery.sequence)
            delivery.nack_nowait(nack_delay)

    def forget(group: bytes | str, done: asyncio.Task[None]) -> None:
        if last_task_by_group.get(group) is done:
            del last_task_by_group[group]

    async with await client.consumer(queue, window=max(limit, 1)) as consumer:
        try:
            async for delivery in consumer:
                group = delivery.message.group
                task = asyncio.ensure_future(answer(delivery, last_task_by_group.get(group) if group else None))
                tasks.add(task)
                task.add_done_callback(tasks.discard)
                if group:
                    last_task_by_group[group] = task
                    task.add_done_callback(functools.partial(forget, group))
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
