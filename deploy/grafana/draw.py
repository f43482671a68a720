"""Draws the dashboard over a fail-over, into docs/pictures. It takes five minutes, and needs Prometheus:

    testing/harness/run --with matplotlib deploy/grafana/draw.py PHALANX-BINARY

Three real nodes have work to do, and a real Prometheus watches them. The node that leads most messages is killed with SIGKILL, and started
again a minute later. Each panel of some sections is then drawn where phalanx.json has it, with its own expressions, legends and units. That is
no screenshot: Grafana takes no part.
"""

import io
import json
import os
import random
import re
import signal
import sys
import time
from collections.abc import Callable
from subprocess import DEVNULL, PIPE, Popen, run
from threading import Thread
from typing import Any

from matplotlib import rc_context
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.ticker import MaxNLocator, MultipleLocator
from phalanx_harness import ROOT
from phalanx_harness.watched import DASHBOARD, WatchedCluster, expression

# Rows of the dashboard that tell of a fail-over, and the names of their pictures.
SECTIONS = {"Messages": "messages", "Replication": "replication", "Queues (with metrics.queues_max)": "queues"}

# Seconds from the picture's left edge. Before it, rates settle.
WARM_UP_S, KILL_S, RETURN_S, REBALANCE_S, END_S = 15, 60, 120, 180, 240
# By queue: messages a second that are sent, until when, and how many a second are taken at most. One has a backlog that drains.
LOAD = {
    "orders": (400, END_S, None),
    "payments": (250, END_S, None),
    "mails": (120, END_S, None),
    "reports": (700, 40, 250),
}
LINE = b"x" * 200 + b"\n"
TICK_S = 0.1

# Grafana's grid, on a picture that a page shows 900 pixels wide (9 inches).
COLUMNS, WIDTH, ROW_HEIGHT = 24, 9.0, 0.34
# Okabe and Ito's, which the colour-blind tell apart, without the yellow that is lost on white.
COLOURS = ["#0072B2", "#D55E00", "#009E73", "#CC79A7", "#56B4E9", "#E69F00", "#000000"]
STYLE = {
    "font.size": 8,
    "axes.titlesize": 9,
    "axes.titlelocation": "left",
    "axes.spines.top": False,
    "axes.spines.right": False,
    "axes.edgecolor": "#999999",
    "axes.grid": True,
    "grid.color": "#e8e8e8",
    "grid.linewidth": 0.6,
    "legend.frameon": False,
    "svg.hashsalt": "phalanx",
}


def paced(rate: int, seconds: float, work: Callable[[int], object]) -> None:
    """Calls `work` with how much is due, so that it comes to `rate` a second."""
    begin, done = time.monotonic(), 0
    while (passed := time.monotonic() - begin) < seconds:
        due = int(passed * rate) - done
        work(due)
        done += due
        time.sleep(TICK_S)


def produce(producer: Popen[bytes], rate: int, seconds: float) -> None:
    stdin = producer.stdin
    assert stdin

    def send(due: int) -> None:
        # As uneven as the calls of many users.
        stdin.write(LINE * random.randint(0, 2 * due))
        stdin.flush()

    paced(rate, seconds, send)
    stdin.close()


def consume(consumer: Popen[bytes], rate: int) -> None:
    stdout = consumer.stdout
    assert stdout
    paced(rate, WARM_UP_S + END_S, lambda due: [stdout.readline() for _ in range(due)])


def put_to_work(watched: WatchedCluster) -> list[Popen[bytes]]:
    """The producers and consumers of `LOAD`, as processes."""
    clients = []
    for queue, (sent, until_s, taken) in LOAD.items():
        run(watched.command(f"queue create {queue}"), check=True, stdout=DEVNULL)
        producer = watched.start(*watched.command(f"send {queue} --lines"), stdin=PIPE, stdout=DEVNULL)
        Thread(target=produce, args=(producer, sent, WARM_UP_S + until_s), daemon=True).start()
        following = watched.command(f"consume {queue} --follow --output raw --window 32")
        consumer = watched.start(*following, stdout=PIPE if taken else DEVNULL)
        if taken:
            Thread(target=consume, args=(consumer, taken), daemon=True).start()
        clients += [producer, consumer]
    return clients


def fail_over(watched: WatchedCluster) -> tuple[float, dict[str, float]]:
    """Kills a node and brings it back. When the picture begins, and what happened in it when."""
    time.sleep(WARM_UP_S)
    begin = time.time()
    marks = {}

    def wait(until_s: float) -> None:
        time.sleep(max(0.0, begin + until_s - time.time()))

    wait(KILL_S)
    node = watched.query("topk(1, phalanx_messages_ready)")[0]["metric"]["instance"]
    os.kill(watched.pids[int(node.removeprefix("node-"))], signal.SIGKILL)
    marks["killed"] = time.time() - begin
    wait(RETURN_S)
    config = watched.directory / "data" / node / "config.toml"
    watched.start(watched.binary, "server", "--config", config, stdout=DEVNULL, stderr=DEVNULL)
    marks["back"] = time.time() - begin
    wait(REBALANCE_S)
    run(watched.command("cluster rebalance"), check=True, stdout=DEVNULL)
    marks["rebalanced"] = time.time() - begin
    wait(END_S)
    return begin, marks


def series(watched: WatchedCluster, target: dict[str, Any], begin: float) -> dict[str, list[float]]:
    """By name, a value for each second; not a number where there is none."""
    asked = {"query": expression(target), "start": begin, "end": begin + END_S, "step": 1}
    found = {}
    for one in watched.ask("query_range", **asked)["result"]:
        name = target["legendFormat"]
        for label, value in one["metric"].items():
            name = name.replace(f"{{{{{label}}}}}", value)
        values = {round(at - begin): float(value) for at, value in one["values"]}
        found[name] = [values.get(second, float("nan")) for second in range(END_S + 1)]
    return found


def amount(value: float, unit: str) -> str:
    """As Grafana writes it, in less space."""
    suffix = {"short": "", "ops": "/s", "s": " s"}[unit]
    return f"{value / 1000:g}k{suffix}" if value >= 1000 else f"{value:g}{suffix}"


def draw_panel(axes: Axes, panel: dict[str, Any], lines: dict[str, list[float]], marks: dict[str, float]) -> None:
    field = panel["fieldConfig"]["defaults"]
    axes.set_title(panel["title"], pad=16)
    for place, (name, values) in enumerate(lines.items()):
        # The first ones are wider: they show behind others that lie on them.
        axes.plot(values, color=COLOURS[place], linewidth=1.2 + 0.5 * (len(lines) - 1 - place), label=name)
    axes.set_xlim(0, END_S)
    axes.set_ylim(field["min"], None if axes.dataLim.ymax > 0 else 1)
    axes.xaxis.set_major_locator(MultipleLocator(60))
    axes.xaxis.set_major_formatter(lambda second, _: f"{second / 60:.0f} min")
    axes.yaxis.set_major_locator(MaxNLocator(5, integer=field["unit"] == "short"))
    axes.yaxis.set_major_formatter(lambda value, _: amount(value, field["unit"]))
    for label, second in marks.items():
        axes.axvline(second, color="#555555", linewidth=0.9)
        axes.text(second, 1.02, label, transform=axes.get_xaxis_transform(), color="#555555")
    # As many names in a row as the panel has room for: a column of the grid holds six letters, a name's colour and space take five.
    ncols = panel["gridPos"]["w"] * 6 // (max(map(len, lines)) + 5)
    axes.legend(loc="upper center", bbox_to_anchor=(0.5, -0.12), ncols=ncols, columnspacing=1, handlelength=1.2)


def draw_section(watched: WatchedCluster, row: str, begin: float, marks: dict[str, float]) -> Figure:
    panels = json.loads(DASHBOARD.read_text())["panels"]
    first = next(place for place, panel in enumerate(panels) if panel["title"] == row) + 1
    rest = [panel["type"] for panel in panels[first:]] + ["row"]
    section = panels[first : first + rest.index("row")]
    top = section[0]["gridPos"]["y"]
    height = max(panel["gridPos"]["y"] + panel["gridPos"]["h"] for panel in section) - top
    figure = Figure(figsize=(WIDTH, height * ROW_HEIGHT), layout="constrained")
    grid = figure.add_gridspec(height, COLUMNS)
    for panel in section:
        x, y, w, h = (panel["gridPos"][key] for key in "xywh")
        lines: dict[str, list[float]] = {}
        for target in panel["targets"]:
            lines |= series(watched, target, begin)
        draw_panel(figure.add_subplot(grid[y - top : y - top + h, x : x + w]), panel, lines, marks)
    return figure


def main() -> None:
    with WatchedCluster(sys.argv[1]) as watched, rc_context(STYLE):
        watched.watch()
        clients = put_to_work(watched)
        begin, marks = fail_over(watched)
        failed = [client.args for client in clients if client.poll()]
        assert not failed, f"clients that gave up: {failed}"
        for row, name in SECTIONS.items():
            text = io.StringIO()
            draw_section(watched, row, begin, marks).savefig(
                text, format="svg", metadata={"Creator": None, "Date": None}
            )
            picture = ROOT / f"docs/pictures/dashboard-{name}.svg"
            # Nothing refers to a group by its name.
            picture.write_text(re.sub(r'<g id="[^"]*"', "<g", text.getvalue()))
            print(f"{picture.relative_to(ROOT)}: {picture.stat().st_size // 1024} KiB")


if __name__ == "__main__":
    main()
