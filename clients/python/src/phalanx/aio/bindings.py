"""Administration of bindings, which forward messages from topics to queues and other topics."""

from __future__ import annotations

from phalanx import limits
from phalanx._core import rpc
from phalanx._core.call import Idempotency
from phalanx._core.router import QueueKey
from phalanx.aio.versioned_changes import VersionedChanges
from phalanx.annotation_types import AnnotationsLike, annotations_to_wire
from phalanx.binding_types import Binding, BindingInfo, Conditions
from phalanx.topic_types import Place
from phalanx.v1 import admin_pb2 as pb


class BindingAdmin(VersionedChanges):
    """The methods of ``client.admin`` for bindings."""

    async def create_binding(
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
        conditions = conditions or Conditions()
        request = pb.CreateBindingRequest(
            namespace=self._namespace,
            topic=topic,
            name=name,
            target=target,
            pattern=conditions.pattern,
            filter=conditions.filter,
            start=None if start is None else start.to_wire(),
            annotations=annotations_to_wire(annotations),
        )
        return Binding.from_wire(await self._core.call(rpc.CREATE_BINDING, request, Idempotency.IDEMPOTENT))

    async def update_binding(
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
        new_annotations = annotations_to_wire(annotations)
        binding = await self._update(
            "binding",
            f"{topic}/{name}",
            if_version,
            rpc.UPDATE_BINDING,
            lambda uid, version: pb.UpdateBindingRequest(
                namespace=self._namespace,
                topic=topic,
                name=name,
                pattern=conditions.pattern,
                filter=conditions.filter,
                if_version=version,
                uid=uid,
                annotations=new_annotations,
            ),
        )
        return Binding.from_wire(binding)

    async def delete_binding(self, topic: str, name: str) -> None:
        """Deletes a binding and its backlog. Messages that it has forwarded stay in the target."""
        await self._delete(
            "binding",
            f"{topic}/{name}",
            rpc.DELETE_BINDING,
            lambda uid: pb.DeleteBindingRequest(namespace=self._namespace, topic=topic, name=name, uid=uid),
        )

    async def binding_info(self, topic: str, name: str) -> BindingInfo:
        """Returns the conditions and backlog of a binding. Linearizable."""
        request = pb.GetBindingRequest(namespace=self._namespace, topic=topic, name=name)
        info = await self._core.call(rpc.GET_BINDING, request, Idempotency.READ_ONLY, QueueKey(self._namespace, topic))
        return BindingInfo.from_wire(info)

    async def list_bindings(self, topic: str) -> list[Binding]:
        """Returns all bindings of a topic, sorted by name."""
        bindings: list[Binding] = []
        token = ""
        while True:
            request = pb.ListBindingsRequest(
                namespace=self._namespace, topic=topic, page_size=limits.PAGE_SIZE, page_token=token
            )
            page = await self._core.call(rpc.LIST_BINDINGS, request, Idempotency.READ_ONLY)
            bindings += [Binding.from_wire(one) for one in page.bindings]
            token = page.next_page_token
            if not token:
                return bindings
