"""Many connections, short-lived queues, a cut cable and clients that misbehave, each on three new nodes.

The tests also print figures, which `-s` shows.
"""

import asyncio
import contextlib
import functools
import resource
import time

import psutil
import pytest
from phalanx_harness import NODES, Cluster, cpu_seconds, memory_mib
from pika import frame
from pika.spec import Basic, BasicProperties, Channel, Confirm, Connection, Queue

# The loads, and the time limit of a scenario, are sized for the release build.
pytestmark = [pytest.mark.slow, pytest.mark.release]

HOST = "127.0.0.1"
MIB = 1024 * 1024
#: Time limit of a scenario, seconds.
SCENARIO_S = 300
#: Open files that this process and a node each need for 10,000 connections.
OPEN_FILES_MIN = 12_000


class Client:
    """One connection with one channel. Unlike a library, it reads only when it is told to."""

    @classmethod
    async def connect(cls, nodes, node):
        self = cls()
        self.reader, self.writer = await asyncio.open_connection(HOST, nodes.gateway_ports[node])
        self.writer.write(frame.ProtocolHeader().marshal())
        await self.read()
        properties = {"capabilities": {"connection.blocked": True}}
        await self.call(Connection.StartOk(properties, response="\0guest\0guest"), 0)
        self.send(Connection.TuneOk(), 0)
        await self.call(Connection.Open(), 0)
        await self.call(Channel.Open())
        return self

    def send(self, method, channel=1):
        self.writer.write(frame.Method(channel, method).marshal())

    async def read(self):
        head = await self.reader.readexactly(7)
        rest = await self.reader.readexactly(int.from_bytes(head[3:], "big") + 1)
        read = frame.decode_frame(head + rest)[1]
        read = getattr(read, "method", read)
        assert not isinstance(read, (Channel.Close, Connection.Close, Basic.Nack)), read
        return read

    async def call(self, method, channel=1):
        self.send(method, channel)
        return await self.read()

    async def declare(self, queue):
        return await self.call(Queue.Declare(queue=queue, durable=True))

    async def consume(self, queue, prefetch=0):
        await self.call(Basic.Qos(prefetch_count=prefetch))
        await self.call(Basic.Consume(queue=queue))

    async def publish(self, queue, body):
        method = frame.Method(1, Basic.Publish(routing_key=queue))
        frames = method, frame.Header(1, len(body), BasicProperties(delivery_mode=2)), frame.Body(1, body)
        self.writer.write(b"".join(one.marshal() for one in frames))
        await self.writer.drain()

    async def publish_confirmed(self, queue, count, size, pause=0):
        """Publishes numbers without waiting. Returns the longest time without a confirm, seconds."""

        async def write():
            for number in range(count):
                await self.publish(queue, str(number).encode().ljust(size))
                await asyncio.sleep(pause)

        await self.call(Confirm.Select())
        writing = asyncio.create_task(write())
        confirmed, gap, last = 0, 0, time.monotonic()
        while confirmed < count:
            if isinstance(ack := await self.read(), Basic.Ack):
                assert ack.multiple or ack.delivery_tag == confirmed + 1, f"no confirm after {confirmed}"
                confirmed, gap, last = ack.delivery_tag, max(gap, time.monotonic() - last), time.monotonic()
        await writing
        return gap

    async def receive(self):
        """Acks the next delivery. Returns its body, and whether it is redelivered."""
        deliver, _, body = await self.read(), await self.read(), await self.read()
        self.send(Basic.Ack(deliver.delivery_tag))
        return body.fragment, deliver.redelivered

    async def receive_numbers(self, count):
        """Checks that all numbers arrive in order. Returns how many came again, marked as redelivered."""
        expected = repeats = 0
        while expected < count:
            body, redelivered = await self.receive()
            if int(body) == expected:
                expected += 1
            else:
                assert redelivered and int(body) < expected, f"{int(body)} instead of {expected}"
                repeats += 1
        return repeats

    async def close(self):
        await self.call(Connection.Close(200, "", 0, 0), 0)
        self.writer.close()


def memories_mib(nodes):
    return [memory_mib(pid) for pid in nodes.pids()]


async def ask(nodes, *words):
    """In a thread, so that clients and relays go on."""
    return await asyncio.to_thread(nodes.ask, *words)


async def gauge(nodes, node, name):
    return int(await asyncio.to_thread(nodes.metric, node, f"phalanx_amqp_{name}"))


class CabledCluster(Cluster):
    """Nodes that reach each other through relays, which carry nothing between the pairs in `cut`."""

    async def start_relays(self):
        self.cut = {}
        for node in NODES:
            relay = await asyncio.start_server(lambda *ends, to=node: self._relay(to, *ends), HOST, 0)
            self.advertised_peer_ports[node] = relay.sockets[0].getsockname()[1]

    async def _relay(self, to, reader, writer):
        @functools.cache
        def comes_from(node):
            """Slow, so it is only asked during a cut, and in a thread."""
            return any(one.laddr == address for one in psutil.Process(self.pid(node)).net_connections("tcp4"))

        async def carry(source, sink):
            with contextlib.closing(sink):
                while data := await source.read(65536):
                    while to in self.cut and await asyncio.to_thread(comes_from, self.cut[to]):
                        await asyncio.sleep(0.05)
                    sink.write(data)
                    await sink.drain()

        with contextlib.suppress(OSError, psutil.Error, asyncio.CancelledError), contextlib.closing(writer):
            address = writer.get_extra_info("peername")
            far_reader, far_writer = await asyncio.open_connection(HOST, self.peer_ports[to])
            await asyncio.gather(carry(reader, far_writer), carry(far_reader, writer))


@pytest.fixture(scope="module", autouse=True)
def open_files():
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    assert hard > OPEN_FILES_MIN, "raise `ulimit -Hn`"
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


def on_new(cluster_type):
    """Makes a test of a coroutine. Its nodes start in the same event loop, because relays run there."""

    async def run(binary, scenario):
        nodes = cluster_type(binary, gateway="amqp")
        if cluster_type is CabledCluster:
            await nodes.start_relays()
        with contextlib.ExitStack() as stack:
            await asyncio.to_thread(stack.enter_context, nodes)
            await asyncio.wait_for(scenario(nodes), SCENARIO_S)

    def decorate(scenario):
        def test(phalanx):
            asyncio.run(run(phalanx, scenario))

        return test

    return decorate


@on_new(Cluster)
async def test_ten_thousand_connections_each_get_a_message(nodes):
    """All on one node, each with a consumer that gets a message."""
    count, queues = 10_000, 100
    publisher = await Client.connect(nodes, 2)
    for queue in range(queues):
        await publisher.declare(f"q{queue}")
    clients = []

    async def attach(queue):
        for _ in range(count // queues):
            clients.append(client := await Client.connect(nodes, 1))
            await client.consume(f"q{queue}", prefetch=1)

    before, start = sum(memories_mib(nodes)), time.monotonic()
    await asyncio.gather(*map(attach, range(queues)))
    opened_s, cpu_s = time.monotonic() - start, cpu_seconds(nodes.pids())
    await asyncio.sleep(10)
    each_kib, idle = (sum(memories_mib(nodes)) - before) * 1024 // count, (cpu_seconds(nodes.pids()) - cpu_s) / 10
    for number in range(count):
        await publisher.publish(f"q{number % queues}", b"%d" % number)
    await publisher.close()
    # No ack before all have theirs. After a change of leader, consumers attach again one by one, and one that
    # has room again would take the message of another.
    deliveries = [[await client.read() for _ in range(3)] for client in clients]
    assert len({body.fragment for _, _, body in deliveries}) == count
    for client, (deliver, _, _) in zip(clients, deliveries):
        client.send(Basic.Ack(deliver.delivery_tag))
    start = time.monotonic()
    await asyncio.gather(*(client.close() for client in clients))
    assert await gauge(nodes, 1, "consumers") == 0
    closed_s = time.monotonic() - start
    print(f"{count} opened in {opened_s:.1f} s, closed in {closed_s:.1f} s")
    print(f"all nodes together: {each_kib} KiB each, {idle:.2f} cores when idle")


@on_new(Cluster)
async def test_eight_thousand_consumers_attach_to_one_queue(nodes):
    """Thousands of consumers declare one queue and attach to it, each on a channel of its own."""
    count, connections, steps = 8_000, 40, 4
    clients = [await Client.connect(nodes, 1) for _ in range(connections)]
    await clients[0].declare("q")
    channels = range(2, 2 + count // connections)
    per_step = len(channels) // steps

    async def attach(client, channels):
        for channel in channels:
            await client.call(Channel.Open(), channel)
            await client.call(Queue.Declare(queue="q", durable=True), channel)
            await client.call(Basic.Consume(queue="q"), channel)

    for step in range(steps):
        start, cpu_s = time.monotonic(), cpu_seconds(nodes.pids())
        await asyncio.gather(*(attach(client, channels[step * per_step :][:per_step]) for client in clients))
        took_s, cpu_s = time.monotonic() - start, cpu_seconds(nodes.pids()) - cpu_s
        print(f"consumers up to {(step + 1) * count // steps}: {took_s:.1f} s, {cpu_s:.1f} CPU seconds")
    assert (await clients[0].declare("q")).consumer_count == count


@on_new(Cluster)
async def test_many_consumers_that_never_read_take_bounded_memory(nodes):
    """Consumers without a prefetch count read nothing until their queue has two gigabytes."""
    consumers, count, size = 300, 20_000, 100_000
    publisher = await Client.connect(nodes, 1)
    await publisher.declare("q")
    clients = [await Client.connect(nodes, 2) for _ in range(consumers)]
    for client in clients:
        await client.consume("q")
    publishing, peak = asyncio.create_task(publisher.publish_confirmed("q", count, size)), 0
    while not publishing.done():
        peak = max(peak, await gauge(nodes, 2, 'memory_bytes{pool="delivery"}'))
        await asyncio.sleep(0.2)
    await publishing
    print(f"at most {peak // MIB} MiB waited for them in the gateway")
    assert peak < 256 * MIB + consumers * 2 * size


@on_new(Cluster)
async def test_short_lived_reply_queues_work_and_are_removed(nodes):
    """Each call has a connection and an exclusive queue of its own."""
    count, minutes = 5_000, 2
    server = await Client.connect(nodes, 1)
    await server.declare("requests")
    await server.consume("requests")

    async def serve():
        for _ in range(count):
            queue, _ = await server.receive()
            await server.publish(queue, queue)

    async def call(number):
        await asyncio.sleep(number * 60 / count)
        start = time.monotonic()
        client = await Client.connect(nodes, NODES[number % len(NODES)])
        queue = (await client.call(Queue.Declare(exclusive=True))).queue.encode()
        await client.consume(queue)
        await client.publish("requests", queue)
        assert (await client.receive())[0] == queue
        await client.close()
        return (time.monotonic() - start) * 1000

    for _ in range(minutes):
        cpu_s = cpu_seconds(nodes.pids())
        times = sorted((await asyncio.gather(serve(), *map(call, range(count))))[1:])
        print(f"{count} calls in a minute: p50 {times[count // 2]:.0f} ms, p99 {times[-count // 100]:.0f} ms")
        print(f"{(cpu_seconds(nodes.pids()) - cpu_s) / 60:.2f} cores, {memories_mib(nodes)} MiB")
    assert "amq.gen" not in str(await ask(nodes, "queue", "list"))


@on_new(Cluster)
async def test_a_consumer_that_never_reads_is_given_little(nodes):
    """A consumer without a prefetch count reads nothing until its queue has a gigabyte."""
    count, size = 20_000, 50_000
    publisher, consumer = await Client.connect(nodes, 1), await Client.connect(nodes, 2)
    await publisher.declare("q")
    await consumer.consume("q")
    await publisher.publish_confirmed("q", count, size)
    taken = count - (await publisher.declare("q")).message_count
    print(f"it was given {taken * size / MIB:.0f} MiB, with what is in its socket")
    assert taken * size < 48 * MIB
    assert await consumer.receive_numbers(count) == 0


@on_new(Cluster)
async def test_publishers_that_are_too_fast_take_bounded_memory(nodes):
    """Publishers write a gigabyte as fast as their sockets take it."""
    publishers, count, size = 50, 200, 100_000
    clients = [await Client.connect(nodes, 1) for _ in range(publishers)]
    await clients[0].declare("q")
    start, peak, resident = time.monotonic(), 0, 0
    publishing = asyncio.gather(*(client.publish_confirmed("q", count, size) for client in clients))
    while not publishing.done():
        peak = max(peak, await gauge(nodes, 1, 'memory_bytes{pool="publish"}'))
        resident = max(resident, memories_mib(nodes)[0])
        await asyncio.sleep(0.2)
    await publishing
    print(f"confirmed in {time.monotonic() - start:.0f} s; gateway {peak // MIB} MiB, node {resident} MiB")
    assert peak < 260 * MIB
    assert (await clients[0].declare("q")).message_count == publishers * count


@on_new(CabledCluster)
async def test_a_cut_cable_loses_nothing_and_takes_bounded_memory(nodes):
    """The gateway's node cannot reach the leader, for less and for more than the queue's `resume`."""
    count = 8_000
    for cut_s in (5, 20):
        queue = f"q{cut_s}"
        await (await Client.connect(nodes, 1)).declare(queue)
        leader = (await ask(nodes, "queue", "info", queue))["leader_node"]
        node = leader % len(NODES) + 1
        publisher, consumer = await Client.connect(nodes, node), await Client.connect(nodes, node)
        await consumer.consume(queue, prefetch=50)
        publishing = publisher.publish_confirmed(queue, count, 4_000, pause=0.001)
        running = asyncio.gather(publishing, consumer.receive_numbers(count))
        await asyncio.sleep(2)
        nodes.cut = {node: leader, leader: node}
        await asyncio.sleep(cut_s)
        held = await gauge(nodes, node, 'memory_bytes{pool="publish"}')
        blocked = await gauge(nodes, node, "blocked_connections")
        nodes.cut = {}
        gap, repeats = await running
        print(f"cut for {cut_s} s: {gap:.1f} s without confirms, {blocked} blocked, {held / MIB:.1f} MiB held")
        print(f"all {count} confirmed and delivered in order, {repeats} redelivered")
        assert held < 9 * MIB
