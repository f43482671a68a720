"""The package's feature levels are those of the table that the nodes use."""

from __future__ import annotations

import re
import unittest
from pathlib import Path

from phalanx import limits

TABLE = Path(__file__).resolve().parents[3] / "crates/levels/src/table.rs"
FEATURES = {
    "PURGE_OPTIONS_LEVEL": "GatewayOptions",
    "TAKE_LEVEL": "Take",
    "HOLDS_LEVEL": "Holds",
    "SETTINGS_LEVEL": "ExtraSettings",
}


class Levels(unittest.TestCase):
    def test_every_level_is_that_of_its_feature(self):
        table = dict(re.findall(r"^ +(\w+) = (\d+),$", TABLE.read_text(), re.MULTILINE))
        self.assertEqual(
            {name: level for name, level in vars(limits).items() if name.endswith("_LEVEL")},
            {name: int(table[feature]) for name, feature in FEATURES.items()},
        )
