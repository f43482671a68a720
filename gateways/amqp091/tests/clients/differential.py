#!/usr/bin/env python3
"""Runs seeded random programs against RabbitMQ and Phalanx, and shrinks each whose outcomes differ.

A program uses one queue and the queue of its dead letters. Both brokers take each step before either takes the next.
"""

import argparse
import itertools
import random
import sys
import time
from contextlib import closing

import pika
from phalanx_harness import Cluster
from rabbitmq_server import rabbitmq

STEPS_MAX = 30
#: Deliveries and dead letters have no reply to wait for. A difference counts if it lasts this long, seconds.
AGREE_S = 2
WEIGHTS = {"publish": 12, "get": 4, "ack": 3, "requeue": 2, "reject": 2, "consume": 1, "purge": 0.5}
names = (f"q{number}" for number in itertools.count())


def generate(seed, queue_type):
    """The arguments of the queue, and the steps: an action and a number that chooses its details."""
    rng = random.Random(seed)
    optional = {
        "x-max-length": rng.randint(1, 5),
        "x-overflow": rng.choice(["drop-head", "reject-publish"]),
        "x-dead-letter-exchange": "amq.direct",
    }
    if queue_type == "classic":
        optional["x-max-priority"] = rng.randint(1, 5)
    arguments = {name: value for name, value in optional.items() if rng.random() < 0.7}
    actions = rng.choices(list(WEIGHTS), list(WEIGHTS.values()), k=rng.randint(5, STEPS_MAX))
    return {"x-queue-type": queue_type, **arguments}, [(action, rng.randrange(8)) for action in actions]


def describe(method, properties, body):
    deaths = (properties.headers or {}).get("x-death", [])
    return body.decode(), method.redelivered, [(death["reason"], death["count"]) for death in deaths]


class Session:
    """One program on one broker."""

    def __init__(self, url, queue, arguments):
        self.connection = pika.BlockingConnection(pika.URLParameters(url))
        self.channel = self.connection.channel()
        self.queue = queue
        self.dead = f"{queue}.dead"
        self.bodies = itertools.count()
        #: Delivery tags by body.
        self.held = {}
        self.delivered = []
        self.channel.confirm_delivery()
        self.channel.queue_declare(self.dead, durable=True)
        self.channel.queue_bind(self.dead, "amq.direct", queue)
        self.channel.queue_declare(queue, durable=True, arguments=arguments)

    def publish(self, priority):
        try:
            self.channel.basic_publish("", self.queue, str(next(self.bodies)), pika.BasicProperties(priority=priority))
        except pika.exceptions.NackError:
            return "nack"
        return "ack"

    def get(self, _):
        method, properties, body = self.channel.basic_get(self.queue)
        return method and self._hold(method, properties, body)

    def consume(self, number):
        # Which of several consumers gets a message is not promised.
        if not self.channel.consumer_tags:
            self.channel.basic_qos(prefetch_count=number % 4)
            self.channel.basic_consume(self.queue, lambda _, *message: self.delivered.append(self._hold(*message)))

    def ack(self, number):
        self._settle(number, self.channel.basic_ack)

    def requeue(self, number):
        self._settle(number, self.channel.basic_nack)

    def reject(self, number):
        self._settle(number, lambda tag: self.channel.basic_reject(tag, requeue=False))

    def purge(self, _):
        return self.channel.queue_purge(self.queue).method.message_count

    def drain(self, _):
        return [list(self._take_all(queue)) for queue in (self.queue, self.dead)]

    def state(self):
        """The lengths of both queues, and what the consumer has got."""
        answers = [self.channel.queue_declare(queue, passive=True) for queue in (self.queue, self.dead)]
        self.connection.process_data_events(0)
        return [answer.method.message_count for answer in answers], self.delivered

    def close(self):
        for queue in (self.queue, self.dead):
            self.channel.queue_delete(queue)
        self.connection.close()

    def _hold(self, method, properties, body):
        self.held[body] = method.delivery_tag
        return describe(method, properties, body)

    def _settle(self, number, send):
        if self.held:
            send(self.held.pop(sorted(self.held)[number % len(self.held)]))

    def _take_all(self, queue):
        while (message := self.channel.basic_get(queue, auto_ack=True))[0]:
            yield describe(*message)


def states(sessions):
    deadline = time.monotonic() + AGREE_S
    while True:
        original, ours = (session.state() for session in sessions)
        if original == ours or time.monotonic() > deadline:
            return [original, ours]
        time.sleep(0.01)


def difference(urls, arguments, steps):
    """The number of steps up to the first difference, and both outcomes; `None` if there is none."""
    queue = next(names)
    with closing(Session(urls[0], queue, arguments)) as original, closing(Session(urls[1], queue, arguments)) as ours:
        for count, (action, number) in enumerate([*steps, ("drain", 0)], 1):
            outcomes = [getattr(session, action)(number) for session in (original, ours)]
            if outcomes[0] == outcomes[1]:
                outcomes = states([original, ours])
            if outcomes[0] != outcomes[1]:
                return count, *outcomes
    return None


def shrink(urls, arguments, steps, found):
    """Leaves out each step and argument without which the brokers still differ."""
    steps = steps[: found[0]]
    for place in reversed(range(len(steps))):
        fewer = steps[:place] + steps[place + 1 :]
        if again := difference(urls, arguments, fewer):
            steps = fewer
            found = again
    for name in list(arguments):
        fewer = {key: value for key, value in arguments.items() if key != name}
        if again := difference(urls, fewer, steps):
            arguments = fewer
            found = again
    return f"{arguments}\n  {steps[: found[0]]}\n  RabbitMQ: {found[1]}\n  Phalanx:  {found[2]}"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("phalanx", help="the binary")
    parser.add_argument("rabbitmq", help="a conda environment with the package rabbitmq-server")
    parser.add_argument("--seed", type=int, default=0, help="of the first program")
    parser.add_argument("--programs", type=int, default=100)
    parser.add_argument("--queue-type", choices=["classic", "quorum"], default="classic")
    parser.add_argument("--shrink", type=int, default=3, help="how many differences to shrink")
    options = parser.parse_args()
    differing = 0
    with rabbitmq(options.rabbitmq) as original, Cluster(options.phalanx, gateway="amqp") as nodes:
        urls = [original, f"amqp://guest:guest@{nodes.gateway_addresses[1]}/%2f"]
        for seed in range(options.seed, options.seed + options.programs):
            program = generate(seed, options.queue_type)
            if found := difference(urls, *program):
                differing += 1
                text = shrink(urls, *program, found) if differing <= options.shrink else f"step {found[0]}"
                print(f"--seed {seed}: {text}", flush=True)
    print(f"{differing} of {options.programs} programs differ")
    return int(differing > 0)


if __name__ == "__main__":
    sys.exit(main())
