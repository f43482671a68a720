"""Administration of topics and their subscriptions."""

from __future__ import annotations

from phalanx import aio
from phalanx.annotation_types import AnnotationsLike
from phalanx.blocking import loop
from phalanx.topic_types import LogPage, Place, Subscription, SubscriptionSettings, Topic, TopicInfo, TopicSettings


class TopicAdmin:
    """The methods of ``client.admin`` for topics and subscriptions. See :class:`phalanx.aio.Admin`."""

    _aio: aio.Admin

    def create_topic(
        self,
        name: str,
        settings: TopicSettings | None = None,
        *,
        annotations: AnnotationsLike | None = None,
    ) -> Topic:
        """Creates a topic. If a topic with the same name and settings already exists, returns that one.

        :raises AlreadyExists: the topic has other settings, or the name is that of a queue.
        """
        return loop.run(self._aio.create_topic(name, settings, annotations=annotations))

    def update_topic(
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
        return loop.run(self._aio.update_topic(name, settings, if_version=if_version, annotations=annotations))

    def delete_topic(self, name: str) -> None:
        """Deletes a topic with its subscriptions, except standalone ones. Returns when the names are free."""
        loop.run(self._aio.delete_topic(name))

    def topic_info(self, name: str) -> TopicInfo:
        """Returns the settings and counts of a topic. Linearizable."""
        return loop.run(self._aio.topic_info(name))

    def list_topics(self) -> list[Topic]:
        """Returns all topics of the namespace, sorted by name."""
        return loop.run(self._aio.list_topics())

    def create_subscription(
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
        creating = self._aio.create_subscription(
            topic,
            name,
            settings,
            start=start,
            standalone=standalone,
            topic_namespace=topic_namespace,
            annotations=annotations,
        )
        return loop.run(creating)

    def update_subscription(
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
        updating = self._aio.update_subscription(topic, name, settings, if_version=if_version, annotations=annotations)
        return loop.run(updating)

    def delete_subscription(self, topic: str, name: str) -> None:
        """Deletes a subscription and its backlog. Other subscriptions are not affected."""
        loop.run(self._aio.delete_subscription(topic, name))

    def get_subscription(self, topic: str, name: str) -> Subscription:
        """Returns a subscription. Linearizable."""
        return loop.run(self._aio.get_subscription(topic, name))

    def list_subscriptions(self, topic: str, *, standalone: bool = False) -> list[Subscription]:
        """Returns the subscriptions of a topic, sorted by name.

        With an empty topic, returns the standalone subscriptions of the namespace.

        :param standalone: list the topic's standalone subscriptions, from all namespaces, instead of its
            ordinary ones.
        """
        return loop.run(self._aio.list_subscriptions(topic, standalone=standalone))

    def seek_subscription(self, topic: str, name: str, place: Place) -> int:
        """Moves a subscription to another position. Returns the sequence of that position.

        The subscription's current backlog is discarded, including messages in flight. The call is not retried
        when its response is lost, because a retry would undo the progress made since.

        :raises Invalid: messages after the position are gone, or the mark does not exist.
        """
        return loop.run(self._aio.seek_subscription(topic, name, place))

    def mark_subscription(self, topic: str, name: str, mark: str, *, remove: bool = False) -> int:
        """Sets a named mark at a subscription's current position, or removes one. Returns the mark's
        sequence.
        """
        return loop.run(self._aio.mark_subscription(topic, name, mark, remove=remove))

    def read_log(self, topic: str, from_sequence: int = 0, max_messages: int = 100) -> LogPage:
        """Reads a page of a topic's log, starting at a sequence. With 0, starts at the first stored message.

        Reading settles nothing. Linearizable.
        """
        return loop.run(self._aio.read_log(topic, from_sequence, max_messages))
