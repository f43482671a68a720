"""aio-pika binds to a topic exchange on one node and publishes on another: `STOP CONSUMER_URL PUBLISHER_URL`."""

import asyncio
import os
import sys

import aio_pika


async def publish(url, stop):
    async with await aio_pika.connect(url) as connection:
        exchange = await (await connection.channel(on_return_raises=True)).get_exchange("orders")
        number = 0
        while not os.path.exists(stop):
            await exchange.publish(aio_pika.Message(b"%d" % number), f"order.{number % 3}.eu")
            print("confirmed", number)
            number += 1
            await asyncio.sleep(0.005)
        await exchange.publish(aio_pika.Message(b"end"), "order.end.eu")


async def consume(queue):
    async with queue.iterator() as messages:
        async for message in messages:
            await message.ack()
            if message.body == b"end":
                return
            print("received", int(message.body))


async def main(stop, consumer_url, publisher_url):
    async with await aio_pika.connect(consumer_url) as connection:
        channel = await connection.channel()
        await channel.set_qos(20)
        exchange = await channel.declare_exchange("orders", "topic", durable=True)
        queue = await channel.declare_queue("aio-pika", durable=True)
        # Both bindings match, and the queue must get one copy.
        await queue.bind(exchange, "order.*.eu")
        await queue.bind(exchange, "order.#")
        await asyncio.gather(consume(queue), publish(publisher_url, stop))


asyncio.run(main(*sys.argv[1:]))
