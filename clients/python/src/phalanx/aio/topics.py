"""Administration of topics and their subscriptions."""

from __future__ import annotations

from phalanx import limits
from phalanx._core import calls, rpc
from phalanx._core.call import Idempotency
from phalanx._core.router import QueueKey
from phalanx.aio.versioned_changes import VersionedChanges
from phalanx.annotation_types import AnnotationsLike, annotations_to_wire
from phalanx.topic_types import LogPage, Place, Subscription, SubscriptionSettings, Topic, TopicInfo, TopicSettings
from phalanx.v1 import admin_pb2 as pb


class TopicAdmin(VersionedChanges):
    """The methods of ``client.admin`` for topics and subscriptions."""

    async def create_topic(
        self,
        name: str,
        settings: TopicSettings | None = None,
        *,
        annotations: AnnotationsLike | None = None,
    ) -> Topic:
        """Creates a topic. If a topic with the same name and settings already exists, returns that one.

        :raises AlreadyExists: the topic has other settings, or the name is that of a queue.
        """
        wire = (settings or TopicSettings()).to_wire()
        await calls.require_settings_level(self._core, self._namespace, wire)
        request = pb.CreateTopicRequest(
            namespace=self._namespace, name=name, settings=wire, annotations=annotations_to_wire(annotations)
        )
        return Topic.from_wire(await self._core.call(rpc.CREATE_TOPIC, request, Idempotency.IDEMPOTENT))

    async def update_topic(
        self,
        name: str,
        settings: TopicSettings,
        *,
        if_version: int | None = None,
        annotations: AnnotationsLike | None = None,
    ) -> Topic:
        """Replaces all settings of a topic, and its annotations if some are given.

        With `if_version`, only if the topic still has that version.
        """
        wire = settings.to_wire()
        new_annotations = annotations_to_wire(annotations)
        await calls.require_settings_level(self._core, self._namespace, wire)
        topic = await self._update(
            "topic",
            name,
            if_version,
            rpc.UPDATE_TOPIC,
            lambda uid, version: pb.UpdateTopicRequest(
                namespace=self._namespace,
                name=name,
                settings=wire,
                if_version=version,
                uid=uid,
                annotations=new_annotations,
                known=pb.KnownSettings(level=limits.SETTINGS_LEVEL),
            ),
        )
        return Topic.from_wire(topic)

    async def delete_topic(self, name: str) -> None:
        """Deletes a topic with its subscriptions, except standalone ones. Returns when the names are free."""
        await self._delete(
            "topic",
            name,
            rpc.DELETE_TOPIC,
            lambda uid: pb.DeleteTopicRequest(namespace=self._namespace, name=name, uid=uid),
        )

    async def topic_info(self, name: str) -> TopicInfo:
        """Returns the settings and counts of a topic. Linearizable."""
        request = pb.GetTopicRequest(namespace=self._namespace, name=name)
        info = await self._core.call(rpc.GET_TOPIC, request, Idempotency.READ_ONLY, QueueKey(self._namespace, name))
        return TopicInfo.from_wire(info)

    async def list_topics(self) -> list[Topic]:
        """Returns all topics of the namespace, sorted by name."""
        topics: list[Topic] = []
        token = ""
        while True:
            request = pb.ListTopicsRequest(namespace=self._namespace, page_size=limits.PAGE_SIZE, page_token=token)
            page = await self._core.call(rpc.LIST_TOPICS, request, Idempotency.READ_ONLY)
            topics += [Topic.from_wire(topic) for topic in page.topics]
            token = page.next_page_token
            if not token:
                return topics

    async def create_subscription(
        self,
        topic: str,
        name: str,
        settings: SubscriptionSettings | None = None,
        *,
        start: Place | None = None,
        standalone: bool = False,
        topic_namespace: str = "",
        annotations: AnnotationsLike | None = None,
    ) -> Subscription:
        """Creates a subscription. If the same subscription already exists, returns that one.

        :param start: position of the first message; if that is gone, the first one after it that the topic
            still has. Default: the next message that is published.
        :param standalone: creates a standalone subscription, which is named ``/name`` and outlives the topic.
            Pass an empty topic to other calls for it. Requires feature level 9.
        :param topic_namespace: for a standalone subscription, the namespace of the topic if it differs from
            the client's.
        :raises Invalid: the pattern or filter is invalid. The error gives the position of the mistake.
        """
        if topic_namespace and not standalone:
            raise ValueError("only a standalone subscription can have its topic in another namespace")
        settings = settings or SubscriptionSettings()
        await calls.require_settings_level(self._core, self._namespace, settings.to_wire())
        request = pb.CreateSubscriptionRequest(
            namespace=self._namespace,
            topic="" if standalone else topic,
            source=pb.TopicName(namespace=topic_namespace, name=topic) if standalone else None,
            name=name,
            settings=settings.to_wire(),
            pattern=settings.pattern,
            filter=settings.filter,
            start=None if start is None else start.to_wire(),
            annotations=annotations_to_wire(annotations),
        )
        return Subscription.from_wire(await self._core.call(rpc.CREATE_SUBSCRIPTION, request, Idempotency.IDEMPOTENT))

    async def update_subscription(
        self,
        topic: str,
        name: str,
        settings: SubscriptionSettings,
        *,
        if_version: int | None = None,
        annotations: AnnotationsLike | None = None,
    ) -> Subscription:
        """Replaces all settings of a subscription, and its annotations if some are given.

        A new pattern or filter applies to messages that are published from then on.
        """
        wire = settings.to_wire()
        new_annotations = annotations_to_wire(annotations)
        await calls.require_settings_level(self._core, self._namespace, wire)
        subscription = await self._update(
            "subscription",
            f"{topic}/{name}",
            if_version,
            rpc.UPDATE_SUBSCRIPTION,
            lambda uid, version: pb.UpdateSubscriptionRequest(
                namespace=self._namespace,
                topic=topic,
                name=name,
                settings=wire,
                pattern=settings.pattern,
                filter=settings.filter,
                if_version=version,
                uid=uid,
                annotations=new_annotations,
                known=pb.KnownSettings(level=limits.SETTINGS_LEVEL),
            ),
        )
        return Subscription.from_wire(subscription)

    async def delete_subscription(self, topic: str, name: str) -> None:
        """Deletes a subscription and its backlog. Other subscriptions are not affected."""
        await self._delete(
            "subscription",
            f"{topic}/{name}",
            rpc.DELETE_SUBSCRIPTION,
            lambda uid: pb.DeleteSubscriptionRequest(namespace=self._namespace, topic=topic, name=name, uid=uid),
        )

    async def get_subscription(self, topic: str, name: str) -> Subscription:
        """Returns a subscription. Linearizable."""
        request = pb.GetSubscriptionRequest(namespace=self._namespace, topic=topic, name=name)
        response = await self._core.call(rpc.GET_SUBSCRIPTION, request, Idempotency.READ_ONLY)
        return Subscription.from_wire(response)

    async def list_subscriptions(self, topic: str, *, standalone: bool = False) -> list[Subscription]:
        """Returns the subscriptions of a topic, sorted by name.

        With an empty topic, returns the standalone subscriptions of the namespace.

        :param standalone: list the topic's standalone subscriptions, from all namespaces, instead of its
            ordinary ones.
        """
        subscriptions: list[Subscription] = []
        token = ""
        while True:
            request = pb.ListSubscriptionsRequest(
                namespace=self._namespace,
                topic=topic,
                page_size=limits.PAGE_SIZE,
                page_token=token,
                standalone=standalone,
            )
            page = await self._core.call(rpc.LIST_SUBSCRIPTIONS, request, Idempotency.READ_ONLY)
            # An older node lists the others in place of standalone ones.
            listed = [one for one in page.subscriptions if not (standalone and one.topic)]
            subscriptions += [Subscription.from_wire(one) for one in listed]
            token = page.next_page_token
            if not token:
                return subscriptions

    async def seek_subscription(self, topic: str, name: str, place: Place) -> int:
        """Moves a subscription to another position. Returns the sequence of that position.

        The subscription's current backlog is discarded, including messages in flight. The call is not retried
        when its response is lost, because a retry would undo the progress made since.

        :raises Invalid: messages after the position are gone, or the mark does not exist.
        :raises OutcomeUnknown: no response arrived.
        """
        request = pb.SeekSubscriptionRequest(namespace=self._namespace, topic=topic, name=name, place=place.to_wire())
        return (await self._core.call(rpc.SEEK_SUBSCRIPTION, request, Idempotency.NOT_IDEMPOTENT)).sequence

    async def mark_subscription(self, topic: str, name: str, mark: str, *, remove: bool = False) -> int:
        """Sets a named mark at a subscription's current position, or removes one. Returns the mark's
        sequence.

        The call is not retried when its response is lost.
        """
        request = pb.MarkSubscriptionRequest(
            namespace=self._namespace, topic=topic, name=name, mark=mark, remove=remove
        )
        return (await self._core.call(rpc.MARK_SUBSCRIPTION, request, Idempotency.NOT_IDEMPOTENT)).sequence

    async def read_log(self, topic: str, from_sequence: int = 0, max_messages: int = 100) -> LogPage:
        """Reads a page of a topic's log, starting at a sequence. With 0, starts at the first stored message.

        Reading settles nothing. Linearizable.
        """
        request = pb.ReadLogRequest(
            namespace=self._namespace, name=topic, from_sequence=from_sequence, max_messages=max_messages
        )
        page = await self._core.call(rpc.READ_LOG, request, Idempotency.READ_ONLY, QueueKey(self._namespace, topic))
        return LogPage.from_wire(page)
