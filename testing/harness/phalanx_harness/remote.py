"""Starts three nodes for a test in another language, and takes its requests until standard input is closed.

The first line of standard output has the addresses of the nodes' gateways, separated by commas. Each request
is then one line of words, separated by tabs. Its response is one line: `ok` or `error`, a tab, and the result.

  kill NODE            kills a node with SIGKILL; nodes are numbered from 1
  restart NODE         starts a killed node, and waits until all are ready
  ask FIELD WORD...    runs `phalanx WORD...`, which must succeed. The result is that field of its JSON
                       output, or all of it if FIELD is empty
  user NAME RULE...    creates a user. Each rule is two words: the allowed actions, and the names. The result is
                       its password, its access key's id, and that key's secret, separated by tabs
  authority            with --tls, the result is the file (PEM) that clients must trust
  second NODE          the result is the address whose port `{second_port}` stands for in the gateway's keys
  balance NODE...      starts a load balancer that prefers the nodes in this order. The result is its address
  balanced             the result is the node that has got the load balancer's latest connection
  failed               shows the ends of the nodes' logs on standard error
"""

from __future__ import annotations

import argparse
import json
import sys

from .balancer import Balancer
from .cluster import SHARDS, Cluster
from .repository import binary
from .secured import PASSWORD, SecuredCluster, TlsCluster


def respond(nodes: Cluster, balancers: list[Balancer], request: list[str]) -> str:
    match request:
        case ["kill", node]:
            nodes.kill(int(node))
        case ["restart", node]:
            nodes.restart(int(node))
        case ["ask", field, *words]:
            output = nodes.ask(*words)
            value = output[field] if field else output
            return value if isinstance(value, str) and value.isprintable() else json.dumps(value)
        case ["user", name, *words] if isinstance(nodes, SecuredCluster):
            rules = [("allow", actions, names) for actions, names in zip(words[::2], words[1::2], strict=True)]
            return "\t".join([PASSWORD, *nodes.create_user(name, rules)])
        case ["authority"] if isinstance(nodes, TlsCluster):
            return str(nodes.authority)
        case ["second", node]:
            return f"127.0.0.1:{nodes.second_ports[int(node)]}"
        case ["balance", *order]:
            balancers.append(Balancer([nodes.gateway_ports[int(node)] for node in order]))
            return balancers[-1].address
        case ["balanced"]:
            port = balancers[-1].ports[balancers[-1].position]
            return next(str(node) for node in nodes.nodes if nodes.gateway_ports[node] == port)
        case ["failed"]:
            nodes.show_logs()
        case _:
            raise ValueError(f"a {type(nodes).__name__} has no request {request}")
    return ""


def main() -> None:
    formatter = argparse.RawDescriptionHelpFormatter
    parser = argparse.ArgumentParser("cluster", description=__doc__, formatter_class=formatter)
    parser.add_argument("gateway", help="the section of [gateway] that each node serves, such as kafka")
    parser.add_argument("keys", nargs="*", metavar="KEY=VALUE", help="further keys of that section, in TOML")
    parser.add_argument("--shards", type=int, default=SHARDS)
    parser.add_argument("--secured", action="store_true", help="enables access rules; `ask` acts as the administrator")
    parser.add_argument("--tls", action="store_true", help="the same, with TLS for localhost and 127.0.0.1")
    arguments = parser.parse_args()
    keys = "\n".join(arguments.keys)
    balancers: list[Balancer] = []
    kind = TlsCluster if arguments.tls else SecuredCluster if arguments.secured else Cluster
    with kind(binary(), shards=arguments.shards, gateway=arguments.gateway, gateway_config=keys) as nodes:
        print(",".join(nodes.gateway_addresses.values()), flush=True)
        for line in sys.stdin:
            try:
                response = "ok\t" + respond(nodes, balancers, line.removesuffix("\n").split("\t"))
            except Exception as error:
                # The test decides what follows, and can still ask for the logs.
                response = f"error\t{error!r}"
            print(response, flush=True)


if __name__ == "__main__":
    main()
