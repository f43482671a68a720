"""The cells of the table: an operation under one set of rules, and what the client and `access check` say."""

import json
import re
from collections.abc import Callable
from typing import NamedTuple

SERVED = "served"
REFUSED = "refused"


class Operation(NamedTuple):
    title: str
    #: Pairs of an action and a name. A `#` in a name stands for the number of the objects in use.
    needs: list[tuple[str, str]]
    run: Callable
    #: `manage` on the topic permits it too, whatever the rules say about `subscribe`.
    is_open_to_managers: bool


class Cell(NamedTuple):
    title: str
    #: Each has `allow` or `deny`, an action and a name.
    rules: list[tuple[str, str, str]]
    expected: str


def operation(title, *needs, is_open_to_managers=False):
    """Makes a method a row of the table. A need is written as in `access check`: `send orders#`."""

    def mark(method):
        method.operation = Operation(title, [tuple(need.split()) for need in needs], method, is_open_to_managers)
        return method

    return mark


def operations_of(kind):
    return [method.operation for method in vars(kind).values() if hasattr(method, "operation")]


def cells_of(row):
    """Each right is missing once, and denied once beside a rule that allows everything."""
    allowing = [("allow", *need) for need in row.needs]
    for need in row.needs:
        others = [rule for rule in allowing if rule[1:] != need]
        yield Cell(f"no rule for {' '.join(need)}", others, REFUSED)
        wider = allowing if row.is_open_to_managers and need[0] == "subscribe" else [("allow", "all", "*")]
        yield Cell(f"deny {' '.join(need)}", [*wider, ("deny", *need)], REFUSED)
    yield Cell("allow", allowing, SERVED)


class Protocol:
    """A client of one protocol, whose rows are its methods with `@operation`.

    `prepare()` creates the objects that they name. Those with `new` in their name are left to the rows.
    """

    title = ""
    #: Matches the client's error for a missing right, and no other.
    refusal = ""
    #: Otherwise each cell connects anew, because a refusal ends a channel, or the client remembers it.
    is_reusable = False
    number = 0
    #: A client that may do everything, for what a row needs beforehand.
    owner = None

    def named(self, name):
        return name.replace("#", str(self.number))


class Trial:
    """Runs cells of one protocol as one user."""

    def __init__(self, nodes, kind, stack):
        self.nodes = nodes
        self.kind = kind
        self.user = f"user:{kind.name}"
        self.credentials = kind.create_user(nodes)
        self.client = stack.enter_context(kind(nodes, self.credentials)) if kind.is_reusable else None
        owner = type("Owner", (kind,), {"name": f"owner-{kind.name}", "patterns": ("*",)})
        self.owner = stack.enter_context(owner(nodes, owner.create_user(nodes)))
        self.has_unused_objects = False

    def set_rules(self, rules):
        """Replaces the user's rules, and sees to it that no earlier cell has changed the objects."""
        if not self.has_unused_objects:
            self.owner.number += 1
            self.owner.prepare()
            self.has_unused_objects = True
        # Without any rule in the namespace, some protocols refuse the connection instead of the operation.
        rules = [*rules, ("allow", "observe", "unrelated")]
        entry = {"rules": [{verb: action, "queues": self.owner.named(name)} for verb, action, name in rules]}
        file = self.nodes.directory / "access.json"
        file.write_text(json.dumps({self.user: entry}))
        self.nodes.ask("access", "apply", "--file", file)

    def check(self, needs):
        """What `access check` predicts."""
        for action, name in needs:
            ran = self.nodes.run("access", "check", "--as", self.user, action, self.owner.named(name))
            assert ran.returncode in (0, 1) and ran.stdout, ran.stderr
            if ran.returncode == 1:
                return REFUSED
        return SERVED

    def attempt(self, run):
        """What the client finds. Any error but a refusal is raised."""
        client = self.client or self.kind(self.nodes, self.credentials)
        client.number = self.owner.number
        client.owner = self.owner
        were_unused, self.has_unused_objects = self.has_unused_objects, False
        try:
            run(client)
        except Exception as error:
            if not re.search(self.kind.refusal, f"{error!r} {error}"):
                raise
            self.has_unused_objects = were_unused
            return REFUSED
        finally:
            if client is not self.client:
                client.close()
        return SERVED
