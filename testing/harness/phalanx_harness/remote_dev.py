"""Runs `phalanx dev` for a test in another language, until standard input is closed.

The first line of standard output has the nodes' addresses for clients, separated by commas. The second names
a folder: the cluster's data is in its `data`, and the output of `phalanx dev` in its `dev.log`.
"""

import sys

from .dev import DevCluster
from .repository import binary


def main() -> None:
    with DevCluster(binary()) as nodes:
        print(nodes.servers, nodes.directory, sep="\n", flush=True)
        sys.stdin.read()


if __name__ == "__main__":
    main()
