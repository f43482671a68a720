"""Annotations: application-defined metadata of a queue, topic, subscription or binding."""

from __future__ import annotations

from collections.abc import Mapping

from phalanx.v1 import admin_pb2 as pb

#: Annotations as passed by the application. Strings are stored as UTF-8.
AnnotationsLike = Mapping[str, str | bytes]


def annotations_to_wire(annotations: AnnotationsLike | None) -> pb.Annotations | None:
    """Converts annotations to protobuf. `None` stays `None`, which makes an update leave them unchanged."""
    if annotations is None:
        return None
    encoded = {key: value.encode() if isinstance(value, str) else value for key, value in annotations.items()}
    return pb.Annotations(entries=encoded)


def annotations_from_wire(annotations: pb.Annotations) -> dict[str, bytes]:
    """Creates an instance from its protobuf message."""
    return dict(annotations.entries)
