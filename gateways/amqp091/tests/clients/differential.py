#!/usr/bin/env python3
"""Lets a real RabbitMQ judge Phalanx: by its metrics, its users, and seeded random programs.

Both brokers take each step of a program before either takes the next. A program whose outcomes differ is shrunk.
"""

import argparse
import itertools
import sys
import time
from contextlib import closing

from phalanx_harness import PASSWORD, SecuredCluster, wait_until
from program_session import Session, declare_shared
from programs import QUEUES, generate
from rabbitmq_server import Broker, rabbitmq
from same_metrics import compare_metrics
from same_users import compare_users

#: Deliveries and dead letters have no reply to wait for. A difference counts if it lasts this long, seconds.
AGREE_S = 60
#: The same while a program is shrunk, which decides nothing.
SHRINK_AGREE_S = 1
PAUSE_S = 0.02
runs = itertools.count()


def agreed(look, timeout_s):
    """The pair that `look` returns, as soon as its halves are equal or the time is over."""
    deadline = time.monotonic() + timeout_s
    while (pair := look())[0] != pair[1] and time.monotonic() < deadline:
        time.sleep(PAUSE_S)
    return pair


def difference(brokers, steps, timeout_s):
    """The number of steps up to the first difference, and both outcomes; `None` if there is none."""
    run = next(runs)
    with closing(Session(brokers[0], run)) as original, closing(Session(brokers[1], run)) as ours:

        def states():
            # Else the brokers could agree because neither has delivered yet.
            state = ours.state()
            wait_until("Phalanx has delivered", ours.has_all_deliveries)
            return original.state(), state

        for count, step in enumerate([*steps, ("drain",)], 1):
            outcomes = original.step(*step), ours.step(*step)
            if outcomes[0] == outcomes[1]:
                outcomes = agreed(states, timeout_s)
            if outcomes[0] != outcomes[1]:
                return count, *outcomes
        letters = agreed(lambda: (original.dead_letters(), ours.dead_letters()), timeout_s)
        return None if letters[0] == letters[1] else (len(steps), *letters)


def shrink(brokers, steps, found):
    """Leaves out each step, argument and property without which the brokers still differ."""

    def replace(place, *others):
        nonlocal steps, found
        fewer = [*steps[:place], *others, *steps[place + 1 :]]
        if again := difference(brokers, fewer, SHRINK_AGREE_S):
            steps, found = fewer, again

    # The first steps declare the queues.
    for place in reversed(range(len(QUEUES), len(steps))):
        replace(place)
    for place, (*head, last) in enumerate(steps):
        for key in last if isinstance(last, dict) else []:
            replace(place, (*head, {name: value for name, value in steps[place][-1].items() if name != key}))
    return steps, found


def compare_programs(brokers, seeds, shrink_count):
    """Returns how many differ."""
    for broker in brokers:
        declare_shared(broker)
    differing = 0
    for seed in seeds:
        steps = generate(seed)
        if found := difference(brokers, steps, AGREE_S):
            differing += 1
            steps = steps[: found[0]]
            if differing <= shrink_count:
                steps, found = shrink(brokers, steps, found)
            print(f"--seed {seed}:", *steps, f"RabbitMQ: {found[1]}", f"Phalanx:  {found[2]}", sep="\n  ")
    print(f"{differing} of {len(seeds)} programs differ")
    return differing


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("phalanx", help="the binary")
    parser.add_argument("--seed", type=int, default=0, help="of the first program")
    parser.add_argument("--programs", type=int, default=100)
    parser.add_argument("--shrink", type=int, default=1, help="how many differences to shrink")
    options = parser.parse_args()
    api = "management_listen = '127.0.0.1:{second_port}'"
    # RabbitMQ must listen before the cluster picks its ports, or both may pick the same.
    with (
        rabbitmq() as original,
        SecuredCluster(options.phalanx, shards=2, gateway="amqp", gateway_config=api, audit_file=True) as nodes,
    ):
        login = "administrator", PASSWORD
        ours = [Broker(nodes.gateway_ports[node], port, port, login) for node, port in nodes.second_ports.items()]
        compare_metrics(original, ours)
        compare_users(original, ours, nodes)
        seeds = range(options.seed, options.seed + options.programs)
        return int(compare_programs([original, ours[0]], seeds, options.shrink) > 0)


if __name__ == "__main__":
    sys.exit(main())
