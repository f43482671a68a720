"""The terminal UI kaskade shows topics, groups and lag of three real nodes."""

import asyncio

from brokers import Brokers
from confluent_kafka import Consumer, Producer
from kaskade.admin import KaskadeAdmin
from phalanx_harness import TIMEOUT_S
from textual.widgets import DataTable

PARTITIONS, RECORDS, COMMITTED = 3, 90, 20


async def shown_topics(config):
    """The rows of the first screen, each by the titles of the columns."""
    app = KaskadeAdmin(config)
    async with app.run_test() as pilot:
        await pilot.pause()
        await app.workers.wait_for_complete()
        table = app.query_one(DataTable)
        titles = [str(column.label).lower() for column in table.columns.values()]
        return [dict(zip(titles, table.get_row(key), strict=True)) for key in table.rows]


def test_kaskade_shows_a_topic_with_its_groups_and_lag(phalanx):
    with Brokers(phalanx) as nodes:
        nodes.create("orders", partitions=PARTITIONS)
        producer = Producer(nodes.config)
        for number in range(RECORDS):
            producer.produce("orders", str(number), partition=number % PARTITIONS)
        assert producer.flush(TIMEOUT_S) == 0
        member = Consumer(
            nodes.config | {"group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False}
        )
        member.subscribe(["orders"])
        for record in member.consume(RECORDS, TIMEOUT_S):
            if record.offset() == COMMITTED - 1:
                member.commit(record, asynchronous=False)
        (row,) = asyncio.run(shown_topics(nodes.config))
        member.close()
        lag = RECORDS - PARTITIONS * COMMITTED
        expected = {
            "name": "orders",
            "partitions": PARTITIONS,
            "groups": 1,
            "members": 1,
            "records": RECORDS,
            "lag": lag,
        }
        assert {title: row[title].lstrip("\N{ALMOST EQUAL TO}") for title in expected} == {
            title: str(value) for title, value in expected.items()
        }, row
