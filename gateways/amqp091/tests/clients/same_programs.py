"""Both brokers take each step of a program before either takes the next."""

import secrets
from collections import deque
from contextlib import contextmanager
from dataclasses import replace
from functools import partial

from phalanx_harness.differential import AgainstServer, Judge, Known, format_program
from program_generator import generate
from program_host import Host
from program_session import Session

#: Deliveries and dead letters have no reply to wait for. A difference counts if it lasts this long, seconds.
AGREE_S = 30
#: After a crash, messages that were fetched with `basic.get` return within 60 s.
CRASH_AGREE_S = 90


def _omits_annotated_headers(difference):
    """In these programs, only the annotations of an outcome take a message beyond a frame."""
    is_annotated = any("annotation_bytes" in step.options.get("modified", {}) for step in difference.program)
    return is_annotated and "x-phalanx-omitted-headers" in repr(difference.observed)


KNOWN = [Known("AMQP 1.0: properties and annotations exceed a frame of 0-9-1", _omits_annotated_headers)]


@contextmanager
def rabbitmq_judge(original, ours):
    comparison = Comparison(original, ours)
    try:
        yield Judge(generate, comparison, "docs/protocols/rabbitmq.md", known=KNOWN)
        comparison.check_late_dead_letters()
    finally:
        comparison.close()


class Comparison:
    """Lends each program a virtual host on both brokers."""

    def __init__(self, original, ours):
        self._brokers = original, ours
        self._idle = []
        #: The programs whose dead letters were equal, by run.
        self._agreed = {}

    def __call__(self, program, run):
        hosts = self._borrow()
        run.surroundings.namespace = hosts[1].broker.vhost
        run.surroundings.keep_alive = lambda: [host.keep_alive() for host in hosts]
        steady_counts = deque()
        sides = [partial(_side, host, steady_counts) for host in hosts]
        has_crash = any(step.verb == "reconnect" for step in program)
        agree_s = CRASH_AGREE_S if has_crash else AGREE_S
        try:
            yield from AgainstServer(*sides, lockstep=True, agree_s=agree_s)(program, run)
            if program[-1].verb == "dead_letters" and not run.is_shrinking:
                self._agreed[run.name] = program
        except GeneratorExit:
            # A crash that is still to come would end their connections.
            _remove(hosts) if has_crash else self._idle.append(hosts)
            raise
        except Exception:
            # A reply may still be on its way, so no other program can use these connections.
            _remove(hosts)
            raise
        self._idle.append(hosts)

    def check_late_dead_letters(self):
        """A dead letter too many may have arrived after its program had ended."""
        for hosts in self._idle:
            for host in hosts:
                host.await_dead_letters()
            for run, program in self._agreed.items():
                theirs, ours = (host.dead_letters.get(run, []) for host in hosts)
                assert len(theirs) == len(ours), f"{format_program(program)}RabbitMQ: {theirs}\nPhalanx: {ours}"

    def close(self):
        while self._idle:
            _remove(self._idle.pop())

    def _borrow(self):
        try:
            return self._idle.pop()
        except IndexError:
            vhost = f"programs-{secrets.token_hex(4)}"
        original, ours = (replace(broker, vhost=vhost) for broker in self._brokers)
        return Host(original, is_original=True), Host(ours, is_original=False)


@contextmanager
def _side(host, steady_counts, run):
    session = Session(host, run, steady_counts)
    try:
        yield session
    except GeneratorExit:
        # A difference has ended the program. After any other exception the whole virtual host is removed.
        session.clean_up()
        raise
    session.clean_up()


def _remove(hosts):
    for host in hosts:
        host.close()
        host.broker.api("DELETE", f"vhosts/{host.broker.vhost}")
