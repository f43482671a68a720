"""Where a consumer of a stream begins and what it selects, in both versions of AMQP."""

from dataclasses import dataclass
from datetime import UTC, datetime

from program_messages import FUTURE_S, OFFSET, PAST_S
from proton import Described, symbol, timestamp, ulong

TIMES_S = {"past": PAST_S, "future": FUTURE_S}


@dataclass
class Reading:
    #: An offset, a key of `TIMES_S`, or a text of RabbitMQ such as `first`.
    start: int | str | None = None
    values: str | list[str] | None = None
    unfiltered: bool | None = None

    def arguments(self, stream):
        start = self._start(stream, int, lambda time_s: datetime.fromtimestamp(time_s, UTC))
        entries = {OFFSET: start, "x-stream-filter": self.values, "x-stream-match-unfiltered": self.unfiltered}
        return {name: value for name, value in entries.items() if value is not None}

    def filters(self, stream):
        start = self._start(stream, ulong, lambda time_s: timestamp(1000 * time_s))
        entries = {"offset-spec": start, "filter": self.values, "match-unfiltered": self.unfiltered}
        named = {symbol(f"rabbitmq:stream-{name}"): value for name, value in entries.items() if value is not None}
        return {name: Described(name, value) for name, value in named.items()}

    def _start(self, stream, as_offset, as_time):
        if isinstance(self.start, int):
            # Only RabbitMQ waits for an offset beyond the end.
            return as_offset(self.start % (stream.length + 1))
        return as_time(TIMES_S[self.start]) if self.start in TIMES_S else self.start
