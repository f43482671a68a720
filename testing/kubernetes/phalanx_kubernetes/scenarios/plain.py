"""The installation that most scenarios begin with."""

from __future__ import annotations

from ..cluster.api import Resource
from ..installation import Installation
from ..placement import wait_for_nodes
from ..traffic import Traffic

#: All that the clients need beside the chart's defaults.
GATEWAYS = "--set=config.gateway.amqp.listen=0.0.0.0:5672,config.gateway.kafka.listen=0.0.0.0:9092"


def install(site: Installation, traffic: Traffic, values: Resource | None = None) -> None:
    with traffic.step("helm install", is_serving=False):
        site.release("install", GATEWAYS, values=values)
        wait_for_nodes(site, 3)
        traffic.begin()
