"""The processes of one node of a real RabbitMQ, on loopback."""

from __future__ import annotations

import contextlib
import os
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

#: Where `install.original("rabbitmq")` has `rabbitmq-server` and `rabbitmqctl`.
SCRIPTS = "lib/rabbitmq/sbin"
ERLANG_NETWORK = "-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}"


@contextlib.contextmanager
def rabbitmq_node(
    prefix: Path,
    home: Path,
    ports: Sequence[int],
    plugins: Sequence[str] = (),
    settings: Sequence[str] = (),
    erlang_flags: str = "",
    name: str = "original",
    starts_mapper: bool = True,
) -> Iterator[list[subprocess.Popen[bytes]]]:
    """Yields Erlang's port mapper and the server, without waiting until they are ready.

    `prefix` has the package, and `home` gets the files. The `ports` are for clients, peers and the mapper.
    The nodes of a cluster share a mapper, so only the first one starts it.
    """
    client_port, peer_port, mapper_port = map(str, ports)
    (home / "plugins").write_text(f"[{', '.join(plugins)}].\n")
    (home / "rabbitmq.conf").write_text("\n".join([*settings, ""]))
    environment: dict[str, str | Path] = {
        "PATH": f"{prefix}/bin:{os.environ['PATH']}",
        "HOME": home,
        "ERL_EPMD_PORT": mapper_port,
        "RABBITMQ_NODENAME": f"{name}@localhost",
        "RABBITMQ_NODE_IP_ADDRESS": "127.0.0.1",
        "RABBITMQ_NODE_PORT": client_port,
        "RABBITMQ_DIST_PORT": peer_port,
        "RABBITMQ_CONFIG_FILE": home / "rabbitmq.conf",
        "RABBITMQ_ENABLED_PLUGINS_FILE": home / "plugins",
        "RABBITMQ_MNESIA_BASE": home / "data",
        "RABBITMQ_LOG_BASE": home / "log",
        "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": f"{erlang_flags} {ERLANG_NETWORK}",
        # The script then replaces itself with the server, so that a kill reaches it.
        "RUNNING_UNDER_SYSTEMD": "true",
    }
    mapper = [f"{prefix}/bin/epmd", "-port", mapper_port, "-address", "127.0.0.1"]
    server = [f"{prefix}/{SCRIPTS}/rabbitmq-server"]
    with contextlib.ExitStack() as stack:
        processes = []
        for command in [mapper, server] if starts_mapper else [server]:
            process = subprocess.Popen(command, env=environment, cwd=home, stdout=subprocess.DEVNULL)
            stack.callback(process.wait)
            stack.callback(process.kill)
            processes.append(process)
        yield processes
