"""Plans, prepares and verifies a migration from SQS."""

from __future__ import annotations

import argparse
import os
from collections.abc import Sequence

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

from ..arguments import require_matches, select
from ..journal import Journal
from ..model import Job, MigrationError, Report
from ..queues import outbox, rehearsal, target
from ..queues.comparison import compare
from ..queues.mover import QueueMover
from ..queues.rehearsal import QueueRehearsal
from . import definitions
from .definitions import Definition
from .source import SqsQueue

#: With a lower `maxReceiveCount`, the plan warns that a crash can dead-letter messages.
RECEIVE_COUNT_MIN = 5
REHEARSAL_EFFECT = (
    "this rehearsal creates the queues in Phalanx and copies a sample of each. The sampled messages stay in "
    "SQS, but are hidden while they are read, and their receive count rises by one"
)


class SqsMigration:
    def __init__(self, options: argparse.Namespace) -> None:
        self._options = options
        config = Config(retries={"mode": "standard"}, max_pool_connections=options.workers + 1)
        region = options.region or os.environ.get("AWS_REGION")
        session = boto3.Session(profile_name=options.profile, region_name=region)
        self._source = session.client("sqs", endpoint_url=options.source, config=config)
        # Phalanx never gets the credentials for AWS.
        keys = {} if options.to_profile else {"aws_access_key_id": "none", "aws_secret_access_key": "none"}
        session = boto3.Session(profile_name=options.to_profile, region_name=session.region_name, **keys)
        self._gateway = session.client("sqs", endpoint_url=options.to, verify=os.environ.get("PHALANX_CA"))
        self._client = target.connect(os.environ.get("PHALANX_NAMESPACE") or "default")
        source = [self._source.meta.endpoint_url.rstrip("/"), session.region_name]
        identity = ["sqs", *source, self._client.admin.status().cluster_id.hex(), self._client.namespace]
        self._journal = Journal(options.state, identity, outbox.SCHEMA, options.dry_run)
        self._movers: dict[str, QueueMover | QueueRehearsal] = {}
        self._applied: dict[str, Definition] = {}
        self._refusals: dict[str, str] = {}

    def plan(self) -> Report:
        report = Report()
        queues = self._survey()
        require_matches(self._options, list(queues))
        existing = definitions.list_urls(self._gateway)
        for name, queue in queues.items():
            action = "create"
            if name in existing:
                changes = queue.differences(definitions.read(self._gateway, existing[name]))
                action = f"change {', '.join(changes)}" if changes else "add to the queue"
            backlog = self._queue(queue).backlog()
            report.add("queues", queue=name, messages=backlog.ready, hidden=backlog.hidden, action=action)
            dead_letters = queue.redrive.get("deadLetterTargetArn", "").rpartition(":")[2]
            if dead_letters and dead_letters not in queues and dead_letters not in existing:
                report.problems.append(f"{name}: its dead-letter queue {dead_letters} is not selected")
            report.notes += [f"{name}: {text}" for text in _warnings(queue)]
            info = target.find_queue(self._client, name) if name in existing else None
            if self._options.rehearse:
                problems = rehearsal.plan_queue(self._journal, self._client, info, self._skip_reason(queue))
                report.problems += [f"{name}: {problem}" for problem in problems]
            else:
                rehearsal.require_no_copies(self._journal, self._client, info)
        report.notes.append("each message gets a new MessageId, SentTimestamp, SenderId and retention period")
        effect = REHEARSAL_EFFECT if self._options.rehearse else "messages are removed from SQS"
        report.notes.append(f"{effect}; the journal is in {self._journal.directory}")
        return report

    def prepare(self) -> Sequence[Job]:
        if not self._applied:
            self._check_endpoints()
        changed = {name: queue for name, queue in self._survey().items() if queue != self._applied.get(name)}
        urls = definitions.list_urls(self._gateway)
        self._refusals.clear()
        for name in changed.keys() - urls.keys():
            try:
                urls[name] = definitions.create(self._gateway, name, changed[name])
            except ClientError as error:
                self._refusals[name] = str(error)
        for name in sorted(changed.keys() & urls.keys()):
            try:
                definitions.update(self._gateway, urls[name], changed[name])
                self._applied[name] = changed[name]
            except ClientError as error:
                self._refusals[name] = str(error)
        new = {name: self._mover(name) for name in self._applied if name not in self._movers}
        self._movers.update(new)
        return list(new.values())

    def finish(self) -> Report:
        report = Report()
        urls = definitions.list_urls(self._gateway)
        for name, queue in self._survey().items():
            if name not in self._movers:
                report.problems.append(
                    f"{name}: not moved: {self._refusals.get(name, 'it was just created')}"
                )
            elif name in urls and (changes := queue.differences(definitions.read(self._gateway, urls[name]))):
                report.problems.append(f"{name}: these differ in Phalanx: {', '.join(changes)}")
        for mover in self._movers.values():
            if isinstance(mover, QueueRehearsal):
                mover.describe(report)
            else:
                compare(mover, report)
        return report

    def _survey(self) -> dict[str, Definition]:
        urls = definitions.list_urls(self._source)
        return {
            name: definitions.read(self._source, urls[name]) for name in sorted(select(self._options, urls))
        }

    def _check_endpoints(self) -> None:
        with target.probe(self._client) as name:
            if self._source.list_queues(QueueNamePrefix=name).get("QueueUrls"):
                raise MigrationError("the source is Phalanx itself: is AWS_ENDPOINT_URL set?")
            if not self._gateway.list_queues(QueueNamePrefix=name).get("QueueUrls"):
                place = f"the namespace {self._client.namespace} of this cluster"
                raise MigrationError(f"--to does not serve {place}: check --context and --namespace")

    def _queue(self, queue: Definition) -> SqsQueue:
        return SqsQueue(self._source, queue.url, self._options.visibility_timeout)

    def _skip_reason(self, queue: Definition) -> str:
        """Why a rehearsal must not read the queue; empty if it may."""
        if int(queue.redrive.get("maxReceiveCount", 0)) == 1:
            return "its maxReceiveCount is 1, so every sampled message would move to its dead-letter queue"
        if queue.redrive and not self._options.risk_redelivery:
            return "a further receive could move a message to its dead-letter queue (see --risk-redelivery)"
        return ""

    def _mover(self, name: str) -> QueueMover | QueueRehearsal:
        source = self._queue(self._applied[name])
        if self._options.rehearse:
            reason = self._skip_reason(self._applied[name])
            return QueueRehearsal(
                name, source, self._client, name, self._journal, self._options.sample, reason
            )
        return QueueMover(name, source, self._client, name, self._journal, source.backlog().ready)


def _warnings(queue: Definition) -> list[str]:
    warnings = []
    if "Policy" in queue.attributes:
        warnings.append("its Policy is stored but not enforced: Phalanx applies only its own access rules")
    if "KmsMasterKeyId" in queue.attributes or queue.attributes.get("SqsManagedSseEnabled") == "true":
        warnings.append("Phalanx does not encrypt messages at rest")
    if int(queue.redrive.get("maxReceiveCount", RECEIVE_COUNT_MIN)) < RECEIVE_COUNT_MIN:
        warnings.append("a crash counts as a receive, and can move a batch to the dead-letter queue")
    return warnings
