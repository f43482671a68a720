"""Ratios between the samples of one round. They vary less than the samples, which follow the machine's speed."""

from collections.abc import Iterator

from samples import BASELINE, Sample
from workloads import CHECKS_TABLE, SYSTEMS

#: For the rows of AMQP: the column that is compared, the row that it is compared with, and the ratio's title.
AMQP = {
    "Sent/s": (SYSTEMS["rabbitmq"], "Sent/s, % of RabbitMQ's"),
    "Consumed/s": (SYSTEMS["rabbitmq"], "Consumed/s, % of RabbitMQ's"),
    "CPU s per million": (SYSTEMS["phalanx"], "CPU, % of that with the native client"),
}


def of_round(samples: list[Sample]) -> Iterator[Sample]:
    values = {(table, row, column): value for table, row, column, value in samples if table != CHECKS_TABLE}
    for (table, row, column), value in values.items():
        if baseline := values.get((table, row + BASELINE, column)):
            yield Sample(f"{table}, % of the baseline's", row, column, 100 * value / baseline)
        if table == "W6":
            if column == "Consumed/s" and (sent := values[table, row, "Sent/s"]):
                yield Sample(table, row, "Consumed, % of sent", 100 * value / sent)
        elif row == SYSTEMS["phalanx-amqp"] and column in AMQP:
            other_row, title = AMQP[column]
            if other := values.get((table, other_row, column)):
                yield Sample(row, table, title, 100 * value / other)
