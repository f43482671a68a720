#!/usr/bin/env python3
"""Tests access checks, the audit log and the status of other nodes against three real nodes: `access.py BINARY`."""

from __future__ import annotations

import asyncio
import sys
import unittest

import phalanx
from phalanx_harness import ADMINISTRATOR, PASSWORD, Cluster, SecuredCluster

raises = unittest.TestCase().assertRaises


async def ann_learns_what_she_may_do(address: str) -> None:
    async with phalanx.aio.Client([address], user=("ann", PASSWORD)) as client:
        questions = [phalanx.AccessQuestion("send", "default", "orders.eu"), phalanx.AccessQuestion("cluster")]
        check = await client.admin.check_access(questions)
        assert (check.subject, check.is_enforced) == ("user:ann", True)
        rule = phalanx.AccessRule(False, ("send", "manage"), "default", "orders.", True)
        refused = phalanx.AccessDecision(False, False, None, "")
        assert check.decisions == (phalanx.AccessDecision(True, False, rule, "user:ann"), refused)
        with raises(phalanx.Denied):
            await client.admin.read_audit("bills")


def audit_is_read_page_by_page(admin: phalanx.Admin) -> None:
    names = [f"orders.{number}" for number in range(5)]
    for name in names:
        admin.create_queue(name)
    page = admin.read_audit(subject="user:administrator", limit=2)
    entries: list[phalanx.AuditEntry] = list(page.entries)
    while page.has_more:
        page = admin.read_audit(subject="user:administrator", before=entries[-1].at, limit=2)
        entries += page.entries
    assert [one.name for one in reversed(entries) if (one.call, one.outcome) == ("CreateQueue", "ok")] == names


def nodes_report_through_each_other(admin: phalanx.Admin, cluster: Cluster) -> None:
    status = admin.status_of(3)
    assert status.node == 3 and status.resources is not None and status.resources.log_bytes > 0
    cluster.kill(3)
    with raises(phalanx.Unavailable):
        admin.status_of(3)
    assert admin.read_audit().silent_nodes == (3,)


def main() -> None:
    with SecuredCluster(sys.argv[1]) as cluster:
        first = cluster.addresses[0]
        cluster.ask("access", "allow", "user:ann", "send,manage", "orders.*")
        cluster.set_password("ann", PASSWORD)
        asyncio.run(ann_learns_what_she_may_do(first))
        with phalanx.Client([first], user=ADMINISTRATOR) as client:
            assert client.admin.check_access([phalanx.AccessQuestion("cluster")]).decisions[0].is_administrator
            audit_is_read_page_by_page(client.admin)
            nodes_report_through_each_other(client.admin, cluster)
    print("access checks, the audit log and the status of other nodes: ok")


if __name__ == "__main__":
    main()
