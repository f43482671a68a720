"""Plans, prepares and verifies a migration from RabbitMQ."""

from __future__ import annotations

import argparse
import functools
import re
import time
from collections.abc import Sequence

from ..arguments import require_matches
from ..journal import Journal
from ..model import Job, MigrationError, Report
from ..queues import outbox, rehearsal, target
from ..queues.comparison import compare
from ..queues.mover import QueueMover
from ..queues.rehearsal import QueueRehearsal
from . import definitions
from .broker import Broker
from .definitions import Json
from .message import QueueTraits
from .source import RabbitQueue
from .vhosts import ROOT_NAMESPACE, VhostNames

#: A kill costs the messages in flight one delivery. Below this limit, few kills make RabbitMQ drop them.
DELIVERY_LIMIT_MIN = 5
#: The counts of the management API are up to 5 s old by default.
STATISTICS_WAIT_S = 12
STATISTICS_PAUSE_S = 0.5
REHEARSAL_EFFECT = (
    "this rehearsal imports the definitions into Phalanx and copies a sample of each queue. The sampled "
    "messages stay in RabbitMQ, but are hidden while they are read, and are then marked as redelivered"
)


class RabbitMigration:
    def __init__(self, options: argparse.Namespace) -> None:
        self._options = options
        self._broker = Broker(options)
        self._client = functools.cache(target.connect)
        # The default name of a cluster depends on the node that responds.
        parameters = {one["name"]: one["value"] for one in self._broker.get("global-parameters")}
        source = parameters.get("internal_cluster_id") or self._broker.get("cluster-name")["name"]
        identity = ["rabbitmq", source, self._client(ROOT_NAMESPACE).admin.status().cluster_id.hex()]
        self._journal = Journal(options.state, identity, outbox.SCHEMA, options.dry_run)
        self._names = VhostNames(options.rename_vhost, self._journal)
        self._movers: dict[tuple[str, str], QueueMover | QueueRehearsal] = {}
        self._document: Json = {}
        self._outcome: Json = {}
        self._imported_key = f"imported {[self._broker.vhost, options.only, options.excepted]}"

    def plan(self) -> Report:
        report = Report()
        queues, document = self._survey(report)
        require_matches(
            self._options, [one["name"] for one in definitions.list_queues(self._broker, self._options)]
        )
        self._names.plan(_vhosts(document), report)
        outcome = definitions.validate(self._names.rename(document))
        definitions.describe(outcome, report)
        for queue in definitions.imported(outcome, queues, self._names):
            self._plan_queue(queue, document, report)
        self._broker.disconnect()
        effect = REHEARSAL_EFFECT if self._options.rehearse else "messages are removed from RabbitMQ"
        report.notes.append(f"{effect}; the journal is in {self._journal.directory}")
        return report

    def prepare(self) -> Sequence[Job]:
        if not self._document:
            with target.probe(self._client(ROOT_NAMESPACE)) as name:
                if any(queue["name"] == name for queue in self._broker.get("queues?disable_stats=true")):
                    raise MigrationError("the source is the target cluster of Phalanx itself")
        queues, document = self._survey(Report())
        if document != self._document:
            self._outcome = definitions.apply(self._names.rename(document))
            self._document = document
            self._journal.put(self._imported_key, sorted(self._imported() | definitions.labels(document)))
        queues = definitions.imported(self._outcome, queues, self._names)
        if not self._options.rehearse:
            self._names.pin({queue["vhost"] for queue in queues}, _vhosts(document))
        new = {_key(queue): self._mover(queue) for queue in queues if _key(queue) not in self._movers}
        self._movers.update(new)
        self._broker.disconnect()
        return list(new.values())

    def finish(self) -> Report:
        report = Report()
        self._names.report_reserved_name(_vhosts(self._document), report)
        definitions.describe(self._outcome, report)
        _, document = self._survey(report)
        for section, items in document.items():
            if set(map(repr, items)) - set(map(repr, self._document.get(section, []))):
                report.problems.append(f"the {section} of the source have changed since they were imported")
        present = definitions.labels(document)
        for item in sorted(self._imported() - present):
            report.problems.append(
                f"{item}: deleted at the source; delete it in Phalanx (reported only once)"
            )
        totals = {} if self._options.rehearse else self._totals()
        for key, mover in self._movers.items():
            if isinstance(mover, QueueRehearsal):
                mover.describe(report)
            else:
                compare(mover, report, totals.get(key, 0))
        self._broker.disconnect()
        self._journal.put(self._imported_key, sorted(self._imported() & present))
        return report

    def _imported(self) -> set[str]:
        return set(self._journal.get(self._imported_key) or [])

    def _is_temporary(self, queue: Json) -> bool:
        if queue.get("exclusive"):
            return True
        counts = self._broker.declare(*_key(queue)) if queue["auto_delete"] else None
        return bool(counts and counts.consumer_count)

    def _survey(self, report: Report) -> tuple[list[Json], Json]:
        """Returns the queues whose messages may be moved, and the definitions. Reports what is skipped."""
        declared = []
        for queue in definitions.list_queues(self._broker, self._options):
            if self._is_temporary(queue):
                report.notes.append(f"{_label(queue)}: skipped: exclusive, or auto-delete and in use")
            elif queue["name"].startswith("amq."):
                report.problems.append(f"{_label(queue)}: names that begin with amq. are reserved")
            else:
                declared.append(queue)
        self._broker.disconnect()
        document = definitions.read(self._broker, declared)
        self._names.check(_vhosts(document))
        definitions.restore_void_arguments(document, report)
        for exchange in document["exchanges"]:
            if exchange["type"] == "x-delayed-message":
                text = "its delayed messages cannot be counted or read: use --follow until all are due"
                report.notes.append(f"exchange {_label(exchange)}: {text}")
        movable = []
        for queue in declared:
            limit = _limit(queue, document, "delivery-limit") if queue.get("type") == "quorum" else None
            if queue.get("type") == "stream":
                report.problems.append(
                    f"{_label(queue)}: the messages of a stream are not moved, because their offsets would change"
                )
            elif limit is None or limit >= DELIVERY_LIMIT_MIN or self._options.risk_delivery_limit:
                movable.append(queue)
            else:
                report.problems.append(
                    f"{_label(queue)}: with a delivery limit of {limit}, a crash could make RabbitMQ discard "
                    "messages: raise the limit, or use --risk-delivery-limit"
                )
        return movable, document

    def _plan_queue(self, queue: Json, document: Json, report: Report) -> None:
        name = _label(queue)
        counts = self._broker.declare(*_key(queue))
        if counts is None:
            report.problems.append(
                f"{name}: the queue is not found over AMQP: do --from and --management name the same broker?"
            )
            return
        client = self._client(self._names.namespace(queue["vhost"]))
        info = target.find_queue(client, queue["name"])
        action = "add to the queue" if info else "create"
        report.add("queues", queue=name, type=queue.get("type"), messages=counts.message_count, action=action)
        if self._options.rehearse:
            problems = rehearsal.plan_queue(self._journal, client, info, self._skip_reason(queue))
            report.problems += [f"{name}: {problem}" for problem in problems]
        else:
            rehearsal.require_no_copies(self._journal, client, info)
            if counts.consumer_count:
                report.notes.append(f"{name}: its messages move once it has no consumers in RabbitMQ")
        if self._options.only or self._options.excepted:
            self._plan_dead_letters(queue, document, report)
        for key, text in [
            ("message-ttl", "the time to live of its messages restarts in Phalanx"),
            ("max-length", "messages beyond its length limit wait in RabbitMQ"),
            ("max-length-bytes", "messages beyond its size limit wait in RabbitMQ"),
            ("expires", "without consumers it expires in Phalanx, too, with the moved messages"),
        ]:
            if _limit(queue, document, key) is not None:
                report.notes.append(f"{name}: {text}")

    def _plan_dead_letters(self, queue: Json, document: Json, report: Report) -> None:
        for exchange in _values(queue, document, "dead-letter-exchange")[:1]:
            report.notes.append(
                f"{_label(queue)}: also select the queues bound to its dead-letter exchange {exchange!r}, "
                "or Phalanx drops its dead letters"
            )

    def _skip_reason(self, queue: Json) -> str:
        """Why a rehearsal must not read the queue; empty if it may."""
        if self._options.risk_redelivery:
            return ""
        # RabbitMQ 4 has a limit by default, and does not tell how near a message is before delivering it.
        if queue.get("type") == "quorum":
            return "a quorum queue drops a message that reaches its delivery limit (see --risk-redelivery)"
        counts = self._broker.declare(*_key(queue))
        if counts and counts.consumer_count:
            return "its consumers in RabbitMQ could receive messages out of order (see --risk-redelivery)"
        return ""

    def _mover(self, queue: Json) -> QueueMover | QueueRehearsal:
        traits = QueueTraits(
            *_key(queue),
            is_quorum=queue.get("type") == "quorum",
            is_auto_delete=queue["auto_delete"],
            priority_max=int(queue["arguments"].get("x-max-priority", 0)),
        )
        source = RabbitQueue(self._broker, traits)
        client = self._client(self._names.namespace(traits.vhost))
        common = (_label(queue), source, client, traits.name, self._journal)
        if self._options.rehearse:
            return QueueRehearsal(*common, self._options.sample, self._skip_reason(queue))
        return QueueMover(*common, queue.get("messages"))

    def _totals(self) -> dict[tuple[str, str], int | None]:
        """A second count of each queue. Only this one includes messages that are unacknowledged."""
        deadline_s = time.monotonic() + STATISTICS_WAIT_S
        while True:
            queues = definitions.list_queues(self._broker, self._options)
            counts = {_key(queue): queue.get("messages") for queue in queues}
            if all(counts.get(key, 0) == 0 for key in self._movers) or time.monotonic() > deadline_s:
                return counts
            time.sleep(STATISTICS_PAUSE_S)


def _vhosts(document: Json) -> list[str]:
    return [vhost["name"] for vhost in document.get("vhosts", [])]


def _key(queue: Json) -> tuple[str, str]:
    return queue["vhost"], queue["name"]


def _label(item: Json) -> str:
    return str(item["name"]) if item["vhost"] == "/" else f"{item['name']} in {item['vhost']}"


def _limit(queue: Json, document: Json, key: str) -> int | None:
    limits = (value for value in _values(queue, document, key) if isinstance(value, int) and value >= 0)
    return min(limits, default=None)


def _values(queue: Json, document: Json, key: str) -> list[object]:
    """A key's values in the arguments, policy and operator policy. Statistics may lack the policies."""
    values = [queue["arguments"].get(f"x-{key}")]
    parameters = [one for one in document.get("parameters", []) if one["component"] == "operator_policy"]
    for policies in document.get("policies", []), [{**one, **one["value"]} for one in parameters]:
        matching = [policy for policy in policies if _applies(policy, queue)]
        if matching:
            values.append(max(matching, key=lambda policy: policy.get("priority", 0))["definition"].get(key))
    return [value for value in values if value is not None]


def _applies(policy: Json, queue: Json) -> bool:
    kinds = ("all", "queues", f"{queue.get('type')}_queues")
    if policy["vhost"] != queue["vhost"] or policy.get("apply-to", "all") not in kinds:
        return False
    try:
        return re.search(policy["pattern"], queue["name"]) is not None
    except re.error:
        return policy["name"] in (queue.get("policy"), queue.get("operator_policy"))
