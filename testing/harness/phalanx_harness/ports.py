"""Free ports on loopback.

The port of a killed node looks free, so tests that run side by side get ranges of their own, as `FIRST-LAST` in
`FREE_PORT_RANGE`. The default lies below the ports of outgoing connections, which could otherwise take a port
before its node listens.
"""

import os
import random
import socket

DEFAULT_RANGE = "10000-29999"
#: `phalanx dev` puts the peer ports so far above the client ports, and the admin ports as far above these.
DEV_PORT_SPACING = 100
#: Where the ports of its three nodes lie, counted from the first.
DEV_PORT_OFFSETS = [DEV_PORT_SPACING * kind + node for kind in range(3) for node in range(3)]


def free_ports(count: int) -> list[int]:
    """So many different ports."""
    ports = []
    for port in _candidates(0):
        if _is_free(port):
            ports.append(port)
            if len(ports) == count:
                return ports
    raise OSError(f"fewer than {count} ports are free")


def free_dev_port() -> int:
    """A value for `phalanx dev --port`."""
    for first in _candidates(max(DEV_PORT_OFFSETS)):
        if all(_is_free(first + offset) for offset in DEV_PORT_OFFSETS):
            return first
    raise OSError("no ports are free for `phalanx dev`")


def _candidates(margin: int) -> list[int]:
    """The ports of the range in random order, without the last `margin`."""
    first, last = map(int, os.environ.get("FREE_PORT_RANGE", DEFAULT_RANGE).split("-"))
    ports = list(range(first, last + 1 - margin))
    random.shuffle(ports)
    return ports


def _is_free(port: int) -> bool:
    with socket.socket() as listener:
        try:
            listener.bind(("127.0.0.1", port))
        except OSError:
            return False
        return True
