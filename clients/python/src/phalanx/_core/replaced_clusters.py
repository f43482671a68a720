"""Fences off a cluster that was replaced by the promotion of a standby region.

A promoted cluster names its predecessor in each response. The client echoes that name in each request, and a
node of the named cluster rejects the call before it has any effect.
"""

from __future__ import annotations

import grpc.aio

_HEADER = "phalanx-replaced-cluster"
#: Maximum number of clusters that are remembered. Each promotion adds one.
_CLUSTERS_MAX = 4


class ReplacedClusters:
    """The ids of the replaced clusters. All connections of a client share them."""

    def __init__(self) -> None:
        #: The headers that name them in a request, the latest last.
        self.headers: tuple[tuple[str, str], ...] = ()

    def learn_from(self, response: grpc.aio.Metadata | None) -> None:
        """Remembers the cluster that the headers of a response name, if any."""
        cluster = response.get(_HEADER) if response is not None else None
        if isinstance(cluster, str) and (_HEADER, cluster) not in self.headers:
            self.headers = (*self.headers, (_HEADER, cluster))[-_CLUSTERS_MAX:]
