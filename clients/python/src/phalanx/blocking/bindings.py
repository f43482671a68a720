"""Administration of bindings, which forward messages from topics to queues and other topics."""

from __future__ import annotations

from phalanx import aio
from phalanx.annotation_types import AnnotationsLike
from phalanx.binding_types import Binding, BindingInfo, Conditions
from phalanx.blocking import loop
from phalanx.topic_types import Place


class BindingAdmin:
    """The methods of ``client.admin`` for bindings. See :class:`phalanx.aio.Admin`."""

    _aio: aio.Admin

    def create_binding(
        self,
        topic: str,
        name: str,
        target: str,
        conditions: Conditions | None = None,
        *,
        start: Place | None = None,
        annotations: AnnotationsLike | None = None,
    ) -> Binding:
        """Creates a binding, which forwards messages of a topic to a queue or topic, each once and in order.

        :param start: position of the first message. Default: the next message that is published.
        :raises Invalid: the conditions are invalid, or messages would be forwarded in a cycle.
        """
        creating = self._aio.create_binding(topic, name, target, conditions, start=start, annotations=annotations)
        return loop.run(creating)

    def update_binding(
        self,
        topic: str,
        name: str,
        conditions: Conditions,
        *,
        if_version: int | None = None,
        annotations: AnnotationsLike | None = None,
    ) -> Binding:
        """Replaces the conditions of a binding, for messages that are published from then on.

        Also replaces its annotations if some are given.
        """
        updating = self._aio.update_binding(topic, name, conditions, if_version=if_version, annotations=annotations)
        return loop.run(updating)

    def delete_binding(self, topic: str, name: str) -> None:
        """Deletes a binding and its backlog. Messages that it has forwarded stay in the target."""
        loop.run(self._aio.delete_binding(topic, name))

    def binding_info(self, topic: str, name: str) -> BindingInfo:
        """Returns the conditions and backlog of a binding. Linearizable."""
        return loop.run(self._aio.binding_info(topic, name))

    def list_bindings(self, topic: str) -> list[Binding]:
        """Returns all bindings of a topic, sorted by name."""
        return loop.run(self._aio.list_bindings(topic))
