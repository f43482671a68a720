"""The disturbances that a seed draws for a program. Each is a step `disturb(KIND, ...)` among the others.

So they are printed, saved, shrunk and replayed with their program. The original and the model never see them.
"""

from collections.abc import Callable
from random import Random

from .steps import Step

VERB = "disturb"
#: The kinds, each with the words by which the report counts it.
KINDS = {
    "move": "moves",
    "transfer": "transfers of leaders",
    "drain": "replica moves",
    "restart": "restarts",
    "rise": "rises",
    "kill": "kills of other nodes",
    "crash": "kills of the clients' node",
}
#: These happen once in a round, when all programs of its cohort have reached that step.
OPENING_KINDS = "rise", "crash"
#: So many consecutive seeds share a cluster, and the first ones of them are its cohort.
ROUND_SEEDS = 64
COHORT_SEEDS = 24
#: The levels at which rounds are founded, by turns. They are those of the releases with all gateways.
FIRST_LEVELS = 9, 10
#: These take seconds and reach every program in flight, so only one seed in `RARE_SEEDS` asks for each.
RARE_KINDS = {3: "restart", 11: "drain"}
RARE_KILLS = {7: "kill", 19: "kill"}
RARE_SEEDS = 32
MOVE_COUNTS = 1, 1, 2
TRANSFER_SHARE = 0.25
SHARED_SHARE = 0.3
BESIDE_SHARE = 0.4
DURING_SHARE = 0.7
#: An option such as `pick` selects from what exists then, modulo its number. 1 to 6 divide this evenly.
PICK_END = 60

#: The lowest feature level at which the last of these steps does what the original does.
Level = Callable[[list[Step]], int]
#: Puts a rise or a crash between the steps before it and those after it, with the steps that it needs.
Interrupt = Callable[[list[Step], Step, list[Step]], list[Step]]


def kind_of(step: Step) -> str | None:
    """`None` for a step of the protocol."""
    return str(step.arguments[0]) if step.verb == VERB else None


def opening_of(program: list[Step]) -> Step | None:
    """The program's rise or crash, without its options. Programs with the same one can share a cluster."""
    return next((Step(VERB, *step.arguments) for step in program if kind_of(step) in OPENING_KINDS), None)


def insert(before: list[Step], disturbance: Step, after: list[Step]) -> list[Step]:
    return [*before, disturbance, *after]


def draw(seed: int, program: list[Step], level: Level, interrupt: Interrupt, kills: bool) -> list[Step]:
    """Returns the program with its disturbances. With `kills`, a cohort has a crash in place of a rise."""
    random = Random(f"disturbances of {seed}")
    if seed % ROUND_SEEDS < COHORT_SEEDS:
        end = len(program) - 1
        if kills:
            opening = Step(VERB, "crash")
        else:
            first_level = FIRST_LEVELS[seed // ROUND_SEEDS % len(FIRST_LEVELS)]
            opening = Step(VERB, "rise", first_level, **_during(random))
            end = next((index for index in range(end) if level(program[: index + 1]) > first_level), end)
        position = random.randint(min(1, end), end)
        program = interrupt(program[:position], opening, program[position:])
    drawn = [_move(random) for _ in range(random.choice(MOVE_COUNTS))]
    kinds = ["transfer"] if random.random() < TRANSFER_SHARE else []
    if rare := (RARE_KINDS | (RARE_KILLS if kills else {})).get(seed % RARE_SEEDS):
        kinds.append(rare)
    drawn += [Step(VERB, kind, pick=random.randrange(PICK_END), **_during(random)) for kind in kinds]
    program = list(program)
    for step in drawn:
        # While the clients' node is down, and until they are back, nothing else happens.
        positions = [index for index in range(1, len(program)) if kind_of(program[index - 1]) != "crash"]
        program.insert(random.choice(positions or [0]), step)
    return program


def _move(random: Random) -> Step:
    options: dict[str, int] = {"pick": random.randrange(PICK_END)}
    if random.random() < SHARED_SHARE:
        options["shared"] = True
    options["beside" if random.random() < BESIDE_SHARE else "to"] = random.randrange(PICK_END)
    return Step(VERB, "move", **options, **_during(random))


def _during(random: Random) -> dict[str, bool]:
    return {"during": True} if random.random() < DURING_SHARE else {}
