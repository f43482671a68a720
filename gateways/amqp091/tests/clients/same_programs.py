"""Both brokers take each step of a program before either takes the next. A program whose outcomes differ is shrunk."""

import itertools
import time
from concurrent.futures import ProcessPoolExecutor
from dataclasses import replace
from functools import partial

from phalanx_harness import wait_until
from program_session import Session
from programs import QUEUES, generate

#: Deliveries and dead letters have no reply to wait for. A difference counts if it lasts this long, seconds.
AGREE_S = 60
#: The same while a program is shrunk, which decides nothing.
SHRINK_AGREE_S = 1
PAUSE_S_MIN = 0.01
#: Seeds between two lines of progress.
PROGRESS_SEEDS = 500


def lasting_difference(look, timeout_s):
    """The pair that `look` returns, unless its halves become equal in time."""
    began = time.monotonic()
    while (pair := look())[0] != pair[1]:
        if (waited_s := time.monotonic() - began) > timeout_s:
            return pair
        time.sleep(max(PAUSE_S_MIN, waited_s / 4))
    return None


def queues_to_await(step, readers):
    """Those in which a step may go on after its reply. What it did to the others, later gets show."""
    action, *arguments = step
    if action == "publish":
        exchange, key, *_ = arguments
        return [queue for queue in QUEUES if (exchange or key == queue) and readers[queue].channel.consumer_tags]
    if action == "policy":
        return QUEUES
    return arguments[:1] if action in ("consume", "cancel", "settle", "reopen") else []


class Comparison:
    def __init__(self, brokers):
        self.sessions = [Session(broker) for broker in brokers]
        self.runs = itertools.count()

    def difference(self, steps, timeout_s):
        """The number of steps up to the first difference, and both outcomes; `None` if there is none."""
        self.run = next(self.runs)
        for session in self.sessions:
            session.begin(self.run)
        found = self._take_steps(steps, timeout_s)
        for session in self.sessions:
            session.end()
        return found

    def dead_letter_difference(self, run, timeout_s):
        return lasting_difference(lambda: [session.dead_letters(run) for session in self.sessions], timeout_s)

    def shrink(self, steps, found):
        """Leaves out each step, argument and property without which the brokers still differ."""

        def change(place, *others):
            nonlocal steps, found
            fewer = [*steps[:place], *others, *steps[place + 1 :]]
            if again := self.difference(fewer, SHRINK_AGREE_S):
                steps, found = fewer, again

        # The first steps declare the queues.
        for place in reversed(range(len(QUEUES), len(steps))):
            change(place)
        for place, (*head, last) in enumerate(steps):
            for key in last if isinstance(last, dict) else []:
                change(place, (*head, {name: value for name, value in steps[place][-1].items() if name != key}))
        return steps, found

    def _take_steps(self, steps, timeout_s):
        for count, step in enumerate([*steps, ("drain",)], 1):
            outcomes = [session.step(*step) for session in self.sessions]
            if outcomes[0] != outcomes[1]:
                return count, *outcomes
            # Shrinking has made a declaration invalid.
            if count <= len(QUEUES) and outcomes[0]:
                return None
            for queue in queues_to_await(step, self.sessions[0].readers):
                if states := lasting_difference(partial(self._states, queue), timeout_s):
                    return count, *states
        wait_until("all has expired", self.sessions[0].has_all_expired)
        letters = self.dead_letter_difference(self.run, timeout_s)
        return letters and (len(steps), *letters)

    def _states(self, queue):
        original, ours = self.sessions
        state = ours.state(queue)
        # Else the brokers could agree because neither has delivered yet.
        if not ours.has_all_deliveries(queue):
            state = "deliveries are on their way"
        return original.state(queue), state


def report(seed, steps, theirs, ours):
    # One write, so that the lines of two jobs do not mix.
    print("\n  ".join([f"--seed {seed}:", *map(str, steps), f"RabbitMQ: {theirs}", f"Phalanx:  {ours}"]))


def count_differing(brokers, shrink_count, seeds):
    comparison = Comparison([replace(broker, vhost=f"from-{seeds[0]}") for broker in brokers])
    differing = 0
    agreeing = {}
    for seed in seeds:
        steps = generate(seed)
        if found := comparison.difference(steps, AGREE_S):
            differing += 1
            steps = steps[: found[0]]
            if differing <= shrink_count:
                steps, found = comparison.shrink(steps, found)
            report(seed, steps, *found[1:])
        else:
            agreeing[seed] = comparison.run
        if (seed + 1) % PROGRESS_SEEDS == 0:
            print(f"at seed {seed}")
    # A dead letter too many may have arrived after its program had ended.
    for seed, run in agreeing.items():
        if letters := comparison.dead_letter_difference(run, AGREE_S):
            differing += 1
            report(seed, generate(seed), *letters)
    return differing


def compare_programs(brokers, seeds, jobs, shrink_count):
    """Returns how many differ."""
    shares = [seeds[job::jobs] for job in range(min(jobs, len(seeds)))]
    with ProcessPoolExecutor(jobs) as pool:
        differing = sum(pool.map(partial(count_differing, brokers, shrink_count), shares))
    print(f"{differing} of {len(seeds)} programs differ")
    return differing
