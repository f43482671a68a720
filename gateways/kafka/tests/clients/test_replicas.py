"""One gateway stands before five nodes, and tells the true state of their replicas."""

import pytest
from calls import only
from confluent_kafka.admin import AdminClient, NewTopic
from phalanx_harness import TIMEOUT_S, Cluster, wait_until

pytestmark = pytest.mark.slow

BROKER = 1


class OneBroker(Cluster):
    def _config(self, node):
        self.gateway = "kafka" if node == BROKER else ""
        return super()._config(node)


def test_a_partition_has_the_replicas_of_its_shard_and_no_leader_without_their_majority(phalanx):
    with OneBroker(phalanx, nodes=(1, 2, 3, 4, 5)) as nodes:
        admin = AdminClient({"bootstrap.servers": nodes.gateway_addresses[BROKER]})
        only(admin.create_topics([NewTopic("t", 4)]))

        def shown():
            partitions = admin.list_topics("t", TIMEOUT_S).topics["t"].partitions
            return [(one.leader, set(one.replicas), set(one.isrs)) for _, one in sorted(partitions.items())]

        voters = {one["group"]: set(one["nodes"]) for one in nodes.ask("cluster", "status")["placements"]}
        replicas = [voters[nodes.ask("topic", "info", f"t~{index}")["shard"]] for index in range(4)]
        wait_until("all replicas are in sync", lambda: shown() == [(BROKER, own, own) for own in replicas])

        # Metadata needs the catalog, so that must keep its majority.
        pairs = (set(sorted(own - {BROKER})[-2:]) for own in replicas)
        lost = next(pair for pair in pairs if 2 * len(voters[0] - pair) > len(voters[0]))
        for node in lost:
            nodes.kill(node)
        expected = [(-1 if lost <= own else BROKER, own, own - lost) for own in replicas]
        wait_until("the lost replicas are out of sync", lambda: shown() == expected)
