"""Runs the steps of a program beside the model. A step does nothing if the documents do not define it."""

import time
from collections import defaultdict
from contextlib import closing, contextmanager, suppress
from functools import partial

import model
from administration import Administration
from client import Client
from clock import Clock, TooSlow
from connection import Refused
from model import TOPIC, Message, Model, Rule, Settings, require
from phalanx_harness.differential import Guided, Violation

#: A short lock has two ticks, and Service Bus allows no lock below five seconds.
TICKS_S = (3, 8, 24)
#: How long the server may take for what it does in the background. It is less than the longest tick.
PATIENCE_S = 15
SHRINKING_PATIENCE_S = 1.5
PAUSE_S_MIN = 0.02
DRAIN_COUNT = 100
LOCK_LOST = ("com.microsoft:message-lock-lost", "com.microsoft:session-lock-lost")
CANNOT_BE_LOCKED = ("com.microsoft:session-cannot-be-locked",)
NOT_FOUND = ("com.microsoft:message-not-found",)


class LastingViolation(Violation):
    """No timer of the message explains it, however late the program is."""


def compare(port, program, run):
    """A program that was too slow for its ticks starts anew with longer ones. A violation is final."""
    for tick_s in TICKS_S:
        try:
            return (yield from Guided(partial(side, port, tick_s))(program, run))
        except TooSlow:
            if run.is_shrinking or tick_s == TICKS_S[-1]:
                raise


@contextmanager
def side(port, tick_s, run):
    with closing(Session(port, tick_s, run)) as session:
        run.surroundings.keep_alive = lambda: session.client.connection.keep_alive()
        yield session.perform


@contextmanager
def refused(rule, conditions=()):
    try:
        yield
    except Refused as refusal:
        require(not conditions or refusal.args[0] in conditions, rule, conditions, refusal.args)
    else:
        raise Violation(rule, "a refusal", "success")


class Session:
    def __init__(self, port, tick_s, run):
        prefix = f"{run.name}-{tick_s}"
        self.client = Client(port, prefix, tick_s)
        self.administration = Administration(port, prefix, tick_s)
        self.clock = Clock(tick_s)
        self.model = Model(self.clock)
        self.entities = self.model.entities
        self.patience_s = SHRINKING_PATIENCE_S if run.is_shrinking else PATIENCE_S
        #: By entity, the deliveries that are not settled, with those whose locks have expired.
        self.held = defaultdict(list)

    def close(self):
        self.client.connection.close()
        for name in filter(str.isalnum, self.entities):
            self.administration.delete(name)

    def perform(self, step):
        self.clock.read()
        try:
            step.call(self)
            self._agree()
        except LastingViolation:
            raise
        except Violation:
            self.clock.check()
            raise
        except Refused as refusal:
            self.clock.check()
            raise Violation(f"{model.ACCEPTED}: {refusal.args[0]}", "success", refusal.args) from refusal

    def wait(self, ticks):
        for _ in range(ticks):
            self._agree()
            self.clock.sleep()
            self.client.connection.keep_alive()
            self.model.tick()

    def outwait(self):
        """Waits until no short timer runs, so that any time may pass before the next step."""
        while any(self.model.is_near(end) and not self.clock.has_reached(end) for end in self.model.timers()):
            self.wait(1)

    def leave_sessions(self):
        """After a crash, a session would stay locked for its whole duration, and nobody could settle in it."""
        for name, entity in self.entities.items():
            for session in list(entity.session_locks):
                self.leave(name, session)

    def reconnect(self):
        """Follows a crash. Locks outlast their links, and their messages are settled by their tokens."""
        self.client.reconnect()

    def create(self, name, **settings):
        settings = Settings(**settings)
        has_parent = "/" not in name or TOPIC in self.entities
        if name not in self.entities and has_parent and self.model.is_defined(name, settings):
            self.administration.put(name, settings, exists=False)
            self.model.put(name, settings)

    def update(self, name, **changes):
        if name not in self.entities:
            return
        # An update may drop the entity's locks, as the description of MessageLockLostException says.
        for part in (name,) if name == TOPIC else (name, f"{name}!"):
            self._release(part)
            self._agree()
            self.client.detach(part)
        settings = self.entities[name].settings._replace(**changes)
        if self.model.is_defined(name, settings):
            self.administration.put(name, settings, exists=True)
            self.model.put(name, settings)

    def delete(self, name):
        if name in self.entities:
            self.administration.delete(name)
            for part in self.model.family(name):
                self.client.detach(part)
                self.held[part].clear()
                del self.entities[part]

    def add_rule(self, name, rule_name, **rule):
        if name in self.entities and rule_name not in self.entities[name].rules:
            self.administration.put_rule(name, rule_name, Rule(**rule))
            self.entities[name].rules[rule_name] = Rule(**rule)

    def delete_rule(self, name, rule_name):
        if name in self.entities and self.entities[name].rules.pop(rule_name, None):
            self.administration.delete_rule(name, rule_name)

    def send(self, name, *labels, by_request=False, **fields):
        if not (entity := self.entities.get(name)):
            return
        for label in labels:
            message = Message(label, **{"id": label} | fields)
            send = self.client.schedule if by_request and message.delay else self.client.send
            if rule := self.model.refusal(entity, message):
                with refused(rule):
                    send(name, message)
                self.client.detach(name, "send")
            else:
                self.model.send(entity, message, send(name, message))

    def cancel(self, name, index):
        entity = self.entities.get(name)
        if entity and (copies := [copy for copy in entity.unlocked("scheduled") if copy.scheduled_sequence]):
            copy = copies[index % len(copies)]
            self.client.cancel(name, copy.scheduled_sequence)
            self.model.remove(entity, copy)

    def receive(self, name, count, session="a", deletes=False):
        """Receives until it has `count` messages, or all that must come."""
        entity = self.entities.get(name)
        if entity and not entity.gives and not entity.is_dead_letters:
            with refused(model.SUSPENDED):
                self.client.accept(name, session) if entity.settings.sessions else self.client.receive(name, 1)
            self.client.detach(name)
        if not entity or not entity.is_readable:
            return
        session = self._enter(entity, session)
        deletes = deletes and not session
        for is_last in self._attempts():
            self.clock.read()
            for delivery in self.client.receive(name, count, session, deletes):
                self.model.receive(entity, session, delivery, deletes)
                self.held[name] += [] if deletes else [delivery]
                count -= 1
            owed = [copy.key for copy in entity.available(session) if copy.is_sure]
            if not count or not owed:
                return
            self.clock.check()
            require(not is_last, model.DELIVERED, owed, name)

    def receive_deferred(self, name, index):
        entity = self.entities.get(name)
        if not entity or not entity.is_readable or not (copies := entity.unlocked("deferred")):
            return
        copy = copies[index % len(copies)]
        if self.clock.has_reached(copy.expiry):
            self._receive_expired(entity, copy)
            self.model.end_if_over(entity, copy)
            return
        session = self._enter(entity, copy.message.session)
        deliveries = self._eventually(NOT_FOUND, self.client.receive_deferred, name, copy.sequence, session)
        require([delivery.key for delivery in deliveries] == [copy.key], model.DEFERRED, copy.key, deliveries)
        self.model.observe(copy, deliveries[0])
        self.model.lock(entity, copy, deliveries[0])
        self.held[name] += deliveries

    def settle(self, name, index, outcome, by_token=False, property_count=0, property_bytes=1):
        if delivery := self._pick(name, index, outcome):
            if by_token:
                delivery.delivery_id = None
            properties = {f"p{number}": "v" * property_bytes for number in range(property_count)}
            if copy := self._settle(name, delivery, outcome, properties):
                self.model.settle(self.entities[name], copy, outcome, properties)

    def transact(self, name, index, outcome, sends=(), rolls_back=False, **fields):
        """Settles, and sends to the same queue or topic: all or nothing [service-bus-transactions.md]."""
        if not (delivery := self._pick(name, index, outcome)):
            return
        target = self.entities[name.rstrip("!").partition("/")[0]]
        messages = [Message(label, **{"id": label} | fields) for label in sends]
        messages = [message for message in messages if not self.model.refusal(target, message)]
        transaction = self.client.declare()
        for message in messages:
            self.client.send(target.name, message, transaction)
        copy = self._settle(name, delivery, outcome, {}, transaction)
        commits = copy is not None and not rolls_back
        self.client.discharge(transaction, commits)
        if commits:
            self.model.settle(self.entities[name], copy, outcome, {})
            for message in messages:
                self.model.send(target, message)
        elif copy:
            self.held[name].append(delivery)
            # The table of differences has this renewal, of which the documents say nothing.
            if not self.entities[name].session_of(delivery):
                self.model.lock(self.entities[name], copy, delivery)

    def renew(self, name, index):
        if not (delivery := self._pick(name, index)):
            return
        entity = self.entities[name]
        if session := entity.session_of(delivery):
            if session in entity.session_locks:
                self.client.request(name, "renew-session-lock", {}, session)
                self.model.lock_session(entity, session)
        elif copy := entity.locked_by(delivery):
            self.client.renew(name, delivery)
            self.model.lock(entity, copy, delivery)
        else:
            with refused(model.LOCK_LOST, LOCK_LOST):
                self.client.renew(name, delivery)

    def accept(self, name, session):
        """A further receiver asks for a session, or with `None` for the next one."""
        entity = self.entities.get(name)
        if not entity or not entity.is_readable or not entity.settings.sessions:
            return
        locked = entity.session_locks
        if session in locked:
            with refused(model.EXCLUSIVE, CANNOT_BE_LOCKED):
                self.client.accept(name, session)
        elif session:
            self._enter(entity, session)
        elif any(copy.is_sure and copy.message.session not in locked for copy in entity.unlocked("active")):
            session = self.client.accept(name, None)
            require(session not in locked, model.EXCLUSIVE, None, session)
            self.model.lock_session(entity, session)

    def leave(self, name, session):
        if name in self.entities and session in self.entities[name].session_locks:
            self.client.detach(name, session)
            self.model.unlock_session(self.entities[name], session, has_failed=False)

    def set_state(self, name, session, state):
        entity = self.entities.get(name)
        if entity and entity.is_readable and self._enter(entity, session):
            self.client.request(name, "set-session-state", {"session-state": state}, session)
            entity.session_states[session] = state

    def drain(self):
        """Every message must come, and then a peek must show no other."""
        for entity in list(self.entities.values()):
            if entity.settings.forward_to:
                self.create(entity.settings.forward_to)
        while any(map(self._must_wait, self.entities.values())):
            self.wait(1)
        for name, entity in self.entities.items():
            if entity.settings.status != "Active":
                self.update(name, status="Active")
                self._agree()
        for is_last in self._attempts():
            readable = [entity for entity in self.entities.values() if entity.is_readable]
            for entity in readable:
                self._empty(entity)
            left = [(one.name, copy.key) for one in readable for copy in one.unlocked("active") if not copy.is_optional]
            if not left:
                break
            require(not is_last, model.KEPT, left, [])
        self.model.changed |= dict.fromkeys(self.entities, True)

    def _must_wait(self, entity):
        """Whether a message is due soon, or expires soon while its forwarding is suspended."""
        timers = [copy.due for copy in entity.unlocked("scheduled")]
        timers += [copy.expiry for copy in entity.copies if entity.settings.forward_to]
        return any(map(self.model.is_near, timers))

    def _empty(self, entity):
        self._release(entity.name)
        for copy in entity.remains.values():
            if copy.state == "deferred":
                self._receive_expired(entity, copy)
        while entity.unlocked("deferred"):
            self.receive_deferred(entity.name, 0)
        copies = [*entity.copies, *entity.remains.values()]
        for session in dict.fromkeys(entity.session_of(copy.message) or "a" for copy in copies):
            self.receive(entity.name, DRAIN_COUNT, session)
        while self.held[entity.name]:
            self.settle(entity.name, 0, "complete")

    def _release(self, name):
        entity = self.entities[name]
        for session in list(entity.session_locks):
            self.leave(name, session)
        self.held[name] = list(filter(entity.locked_by, self.held[name]))
        while self.held[name]:
            self.settle(name, 0, "abandon")

    def _receive_expired(self, entity, copy):
        """The page does not say whether the response is an error or empty."""
        with suppress(Refused):
            deliveries = self.client.receive_deferred(entity.name, copy.sequence, None)
            require(not deliveries, model.DEFERRED, [], deliveries)

    def _enter(self, entity, session):
        """Locks the session if that is needed. Returns `None` for an entity without sessions."""
        if not entity.settings.sessions:
            return None
        if session not in entity.session_locks:
            self.client.detach(entity.name, session)
            self._eventually(CANNOT_BE_LOCKED, self.client.accept, entity.name, session)
            self.model.lock_session(entity, session)
            state = self.client.request(entity.name, "get-session-state", {}, session).get("session-state")
            require(state == entity.session_states.get(session), model.SESSION_STATE, entity.session_states, state)
        return session

    def _pick(self, name, index, outcome=None):
        if not (held := self.held[name]):
            return None
        entity = self.entities[name]
        if entity.is_dead_letters and outcome in ("defer", "dead_letter"):
            return None
        # No page says whether a deferral counts as a delivery, so none happens near the limit.
        if outcome == "defer" and entity.settings.deliveries_max < model.DEFAULT_DELIVERIES_MAX:
            return None
        return held[index % len(held)]

    def _settle(self, name, delivery, outcome, properties, transaction=None):
        """Returns the model's copy, unless the lock was lost."""
        entity = self.entities[name]
        self.held[name].remove(delivery)
        arguments = name, delivery, outcome, properties, entity.session_of(delivery), transaction
        if copy := entity.locked_by(delivery):
            self.client.settle(*arguments)
        else:
            with refused(model.LOCK_LOST, LOCK_LOST):
                self.client.settle(*arguments)
        return copy

    def _agree(self):
        """Waits until the changed entities hold what the model says, so that no transfer races a step."""
        self.clock.check()
        for entity in sorted(map(self.entities.get, self.model.changed), key=lambda entity: entity.stage):
            for is_last in self._attempts():
                mismatch, observed = self._look(entity)
                if not mismatch:
                    break
                rule, label = mismatch
                self.clock.check(label)
                if is_last:
                    expected = [(copy.key, copy.state) for copy in entity.copies]
                    raise LastingViolation(rule, (entity.name, expected), observed)
        self.model.changed.clear()
        self.clock.check()
        self.clock.keep_only(set(self.model.timers()))

    def _look(self, entity):
        if entity.is_readable:
            peeked = self.client.peek(entity.name)
            return self.model.peek_mismatch(entity, peeked), [(one.key, one.state, one.sequence) for one in peeked]
        if entity.is_dead_letters:
            return None, None
        counts = self.administration.counts(entity.name)
        return self.model.count_mismatch(entity, counts), counts

    def _eventually(self, conditions, operation, *arguments):
        """For an operation that is refused until the server has noticed the end of a lock."""
        for is_last in self._attempts():
            self.clock.read()
            try:
                return operation(*arguments)
            except Refused as refusal:
                if is_last or refusal.args[0] not in conditions:
                    raise

    def _attempts(self):
        """Yields whether the patience is used up. Only pauses count, so a slow machine gets more time."""
        waited_s = 0
        while True:
            yield waited_s >= self.patience_s
            pause_s = min(max(PAUSE_S_MIN, waited_s / 2), self.patience_s / 8)
            time.sleep(pause_s)
            waited_s += pause_s
