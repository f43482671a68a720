"""Encodes and decodes AMQP message properties, preserving the bytes that RabbitMQ sent.

pika's decoder loses the types of headers: it reads integers of all widths alike.
"""

from __future__ import annotations

from collections.abc import Iterator

#: In the order of their flags, from bit 15 down (AMQP 0-9-1, class `basic`).
NAMES = (
    "content_type content_encoding headers delivery_mode priority correlation_id reply_to expiration "
    "message_id timestamp type user_id app_id cluster_id"
).split()
FIXED_PROPERTY_BYTES = {"delivery_mode": 1, "priority": 1, "timestamp": 8}
FIXED_FIELD_BYTES = dict(V=0, t=1, b=1, B=1, s=2, u=2, I=4, i=4, f=4, D=5, l=8, L=8, d=8, T=8)
#: The deepest nesting of tables and arrays that the gateway accepts.
DEPTH_MAX = 64

#: The name of a header, the letter of its type, and its value without a length.
Field = tuple[str, str, bytes]


class RawProperties:
    """Takes the place of pika's `BasicProperties` in deliveries."""

    encoded = b""

    def decode(self, encoded: bytes) -> None:
        self.encoded = encoded


def decode(encoded: bytes) -> dict[str, bytes]:
    flags = int.from_bytes(encoded[:2], "big")
    offset = 2
    properties = {}
    for index, name in enumerate(NAMES):
        if flags & (0x8000 >> index):
            properties[name], offset = _read(encoded, offset, FIXED_PROPERTY_BYTES.get(name), _prefix(name))
    return properties


def encode(properties: dict[str, bytes]) -> bytes:
    flags = sum(0x8000 >> NAMES.index(name) for name in properties)
    values = (
        value if name in FIXED_PROPERTY_BYTES else _with_length(value, _prefix(name))
        for name, value in properties.items()
    )
    return flags.to_bytes(2, "big") + b"".join(values)


def decode_table(table: bytes) -> list[Field]:
    """Raises `ValueError` for a table that the gateway cannot read."""
    return list(_fields(table, has_names=True, depth=0))


def first_table(array: bytes) -> list[Field]:
    """Empty unless the array begins with a table."""
    _, kind, value = next(_fields(array, has_names=False, depth=0), ("", "", b""))
    return decode_table(value) if kind == "F" else []


def encode_table(fields: list[Field]) -> bytes:
    parts = []
    for name, kind, value in fields:
        parts += [_with_length(name.encode(), 1), kind.encode()]
        parts.append(value if kind in FIXED_FIELD_BYTES else _with_length(value, 4))
    return b"".join(parts)


def _fields(data: bytes, has_names: bool, depth: int) -> Iterator[Field]:
    offset = 0
    while offset < len(data):
        if depth > DEPTH_MAX:
            raise ValueError(f"nested more than {DEPTH_MAX} levels deep")
        name, offset = _read(data, offset, None, 1) if has_names else (b"", offset)
        kind = chr(data[offset])
        value, offset = _read(data, offset + 1, FIXED_FIELD_BYTES.get(kind), 4)
        if kind in "FA":
            list(_fields(value, kind == "F", depth + 1))
        yield name.decode(), kind, value


def _prefix(name: str) -> int:
    return 4 if name == "headers" else 1


def _read(data: bytes, offset: int, size: int | None, prefix_bytes: int) -> tuple[bytes, int]:
    if size is None:
        size = int.from_bytes(data[offset : offset + prefix_bytes], "big")
        offset += prefix_bytes
    return data[offset : offset + size], offset + size


def _with_length(value: bytes, prefix_bytes: int) -> bytes:
    return len(value).to_bytes(prefix_bytes, "big") + value
