"""Runs seeded random programs on Phalanx, and lets an original or a model judge their outcomes.

This package knows no protocol and starts no original. See docs/internals/differential-tests.md.
"""

from .disturbances import kind_of
from .judge import Judge, Known
from .model import AgainstModel, Event, Guided, PossibleStates, Violation
from .options import Options
from .report import Report
from .rounds import Disturbed
from .run import Difference, Inconclusive, InvalidProgram, Run
from .servers import AgainstServer, Eventually
from .steps import Step, format_program, parse_program
from .survey import replay, search

__all__ = [
    "AgainstModel",
    "AgainstServer",
    "Difference",
    "Disturbed",
    "Event",
    "Eventually",
    "Guided",
    "Inconclusive",
    "InvalidProgram",
    "Judge",
    "Known",
    "Options",
    "PossibleStates",
    "Report",
    "Run",
    "Step",
    "Violation",
    "format_program",
    "kind_of",
    "parse_program",
    "replay",
    "search",
]
