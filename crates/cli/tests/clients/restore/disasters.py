"""The ways in which a cluster goes back in time, each as an operator does it.

A way is a context manager. It takes its copy of the cluster on entry, and the block makes the history that is lost.
At the end a successor serves the copy at the old addresses.
"""

import os
import shutil
import signal
import time
from contextlib import ExitStack, contextmanager

from phalanx_harness import wait_until
from protocols import GatewayCluster

NODE = 1
#: The feature level of the release whose backup is restored twice.
RELEASED_LEVEL = 10


class Site(GatewayCluster):
    """One node with all gateways. A successor has the certificates and secrets of the `first` site."""

    def __init__(self, binary, first=None, **options):
        keys = {"kafka": "initial_rebalance_delay_ms = 0"}
        super().__init__(binary, keys, nodes=(NODE,), shards=2, gateway="amqp10", **options)
        if first:
            self._sections, self.authority = first._sections, first.authority

    def environment(self, login=None):
        return super().environment(login) | {"PHALANX_CA": str(self.authority)}

    def take_addresses(self, other):
        """From its next start on, the node listens where the clients of `other` call."""
        self._ports, self.gateway_ports, self.gateway_addresses = (
            other._ports,
            other.gateway_ports,
            other.gateway_addresses,
        )
        self.client_ports, self.addresses = other.client_ports, other.addresses


class Sites(ExitStack):
    """The sites of one disaster. Clients use the addresses of `first` throughout."""

    def __init__(self, binary, **options):
        super().__init__()
        self.first = self.serving = self.enter_context(Site(binary, **options))
        self.backup = self.first.directory / "backup.phx"

    def restore(self):
        """Ends the serving site, and restores the backup where no client can reach it yet."""
        self.serving.kill(NODE)
        self.serving = self.enter_context(Site(self.first.binary, self.first))
        self.serving.ask("backup", "restore", self.backup)
        self.serving.stop(NODE)
        self.serving.take_addresses(self.first)
        self.serving.restart(NODE)


@contextmanager
def restore(sites):
    sites.first.ask("backup", "create", sites.backup)
    yield
    sites.restore()


@contextmanager
def second_restore(sites):
    """The lost history is that of a cluster which was restored from the same backup."""
    sites.first.ask("backup", "create", sites.backup)
    sites.restore()
    yield
    sites.restore()


@contextmanager
def recovery(sites):
    """The disk that remains is one that had fallen behind."""
    disk = sites.first.directory / "remaining-disk"
    os.kill(sites.first.pid(NODE), signal.SIGSTOP)
    try:
        os.waitpid(sites.first.pid(NODE), os.WUNTRACED)
        shutil.copytree(sites.first.data(NODE), disk)
    finally:
        os.kill(sites.first.pid(NODE), signal.SIGCONT)
    yield
    sites.first.kill(NODE)
    sites.first.ask("cluster", "recover", disk, "--file", sites.backup, "--force", "--i-accept-data-loss")
    sites.restore()


@contextmanager
def promotion(sites):
    first = sites.first
    standby = Site(first.binary, first, cluster_config=f"standby_of = '{first.host(NODE)}:{first.peer_ports[NODE]}'")
    address = f"{standby.host(NODE)}:{standby.peer_ports[NODE]}"
    began = time.monotonic()
    sites.enter_context(standby)

    def has_all():
        age_s = time.monotonic() - began
        return standby.metric(NODE, f'phalanx_standby_lag_seconds{{standby="{address}"}}') < age_s

    wait_until("the standby has all that was confirmed", has_all)
    standby.stop(NODE)
    yield
    first.kill(NODE)
    standby.take_addresses(first)
    standby.restart(NODE)
    standby.ask("cluster", "promote", "--force")
    sites.serving = standby
