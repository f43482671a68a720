"""Record batches, in the format of Kafka 0.11 and later."""

from __future__ import annotations

import gzip
import zlib
from collections.abc import Callable, Iterator, Sequence
from struct import Struct
from typing import Any, NamedTuple

import cramjam
import google_crc32c
from confluent_kafka import KafkaError

from .codec import INT32, Decoder, encode_varint
from .errors import UNSUPPORTED, failure

#: Base offset, length, leader epoch, magic and CRC.
PREFIX = Struct(">qiibI")
#: The length does not count itself and the base offset.
LOG_OVERHEAD_BYTES = 12
#: Attributes, last offset delta, base and max timestamp, producer id and epoch, base sequence, record count.
HEADER = Struct(">hiqqqhii")
MAGIC = 2
CODEC_MASK = 0x07
LOG_APPEND_TIME = 0x08
TRANSACTIONAL = 0x10
CONTROL = 0x20
#: Java's producer frames Snappy: this magic, two versions, and then blocks with their lengths.
XERIAL_MAGIC = b"\x82SNAPPY\0"
XERIAL_HEADER_BYTES = 16


class Record(NamedTuple):
    offset: int
    timestamp: int
    key: bytes | None
    value: bytes | None
    headers: list[tuple[bytes | None, bytes | None]]


class Batch(NamedTuple):
    next_offset: int
    producer_id: int
    attributes: int
    records: list[Record]


def _decompress_snappy(data: bytes) -> Any:
    if not data.startswith(XERIAL_MAGIC):
        return cramjam.snappy.decompress_raw(data)
    blocks = []
    end = XERIAL_HEADER_BYTES
    while end < len(data):
        start = end + INT32.size
        end = start + int.from_bytes(data[end:start], "big")
        blocks.append(cramjam.snappy.decompress_raw(data[start:end]))
    return b"".join(blocks)


def _compress_lz4(data: bytes) -> Any:
    # Java's consumer cannot read linked blocks.
    compressor = cramjam.lz4.Compressor(level=1, block_linked=False)
    compressor.compress(data)
    return compressor.finish()


#: How to compress and to decompress, in the order of the codecs' numbers.
CODECS: dict[str, tuple[Callable[[bytes], Any], Callable[[bytes], Any]]] = {
    "none": (bytes, bytes),
    "gzip": (gzip.compress, gzip.decompress),
    "snappy": (cramjam.snappy.compress_raw, _decompress_snappy),
    "lz4": (_compress_lz4, cramjam.lz4.decompress),
    "zstd": (cramjam.zstd.compress, cramjam.zstd.decompress),
}


def encode(records: Sequence[Record], codec: str, producer: tuple[int, int], sequence: int) -> bytes:
    """`producer` has an id and an epoch. The records' own offsets are ignored."""
    base_timestamp = records[0].timestamp
    encoded = []
    for index, record in enumerate(records):
        parts = [b"\0", _signed(record.timestamp - base_timestamp), _signed(index)]
        parts += [_sized(record.key), _sized(record.value), _signed(len(record.headers))]
        parts += [_sized(part) for header in record.headers for part in header]
        encoded.append(_sized(b"".join(parts)))
    compress, _ = CODECS[codec]
    body = HEADER.pack(
        list(CODECS).index(codec),
        len(records) - 1,
        base_timestamp,
        max(record.timestamp for record in records),
        *producer,
        sequence,
        len(records),
    )
    body += bytes(compress(b"".join(encoded)))
    length = PREFIX.size - LOG_OVERHEAD_BYTES + len(body)
    return PREFIX.pack(0, length, -1, MAGIC, google_crc32c.value(body)) + body


def decode(data: bytes) -> Iterator[Batch]:
    """The whole batches of a fetch, which may end within a further one."""
    start = 0
    while start + PREFIX.size <= len(data):
        base_offset, length, _, magic, crc = PREFIX.unpack_from(data, start)
        if magic != MAGIC:
            raise failure(UNSUPPORTED, f"offset {base_offset} has the record format {magic}")
        end = start + LOG_OVERHEAD_BYTES + length
        if end > len(data):
            return
        body = data[start + PREFIX.size : end]
        try:
            if len(body) < HEADER.size or google_crc32c.value(body) != crc:
                raise ValueError("its CRC is wrong")
            yield _decode_batch(base_offset, body)
        except (ValueError, IndexError, OSError, EOFError, zlib.error, cramjam.DecompressionError) as error:
            raise failure(KafkaError._BAD_MSG, f"the batch at offset {base_offset}: {error}") from None
        start = end


def _decode_batch(base_offset: int, body: bytes) -> Batch:
    attributes, last_delta, base_timestamp, max_timestamp, producer_id, _, _, count = HEADER.unpack_from(body)
    _, decompress = list(CODECS.values())[attributes & CODEC_MASK]
    # Compaction leaves empty batches, to keep a producer's last sequence number.
    decoder = Decoder(bytes(decompress(body[HEADER.size :])) if count else b"")

    def signed() -> int:
        number = decoder.varint()
        return (number >> 1) ^ -(number & 1)

    def sized() -> bytes | None:
        length = signed()
        return None if length < 0 else decoder.take(length)

    records = []
    for _ in range(count):
        # A record begins with its length, and with attributes that are unused.
        decoder.varint()
        decoder.take(1)
        timestamp = base_timestamp + signed()
        record = Record(
            offset=base_offset + signed(),
            timestamp=max_timestamp if attributes & LOG_APPEND_TIME else timestamp,
            key=sized(),
            value=sized(),
            headers=[(sized(), sized()) for _ in range(signed())],
        )
        records.append(record)
    return Batch(base_offset + last_delta + 1, producer_id, attributes, records)


def _signed(number: int) -> bytes:
    return encode_varint((number << 1) ^ (number >> 63))


def _sized(data: bytes | None) -> bytes:
    return _signed(-1) if data is None else _signed(len(data)) + data
