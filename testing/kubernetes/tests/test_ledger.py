"""The ledger rejects the histories that it is there to find."""

import sys
import unittest
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[1]))

from phalanx_kubernetes.ledger import BACKLOG_COUNT, Event, Tally, count, stalled_lanes

LANE = "grpc-0"


def message(time_s, kinds=("sent", "confirmed", "received")):
    return [Event(time_s, kind, LANE, time_s, position=time_s) for kind in kinds]


class Ledger(unittest.TestCase):
    def test_only_a_confirmed_message_can_be_lost(self):
        tally = count(message(1) + message(2, ["sent", "confirmed"]) + message(3, ["sent"]), 0, 4)
        self.assertEqual((tally.confirmed, tally.lost, tally.failed), (2, 1, 1))

    def test_a_repeat_is_doubled_unless_it_is_flagged_and_from_the_same_position(self):
        for position, is_flagged, expected in [(1, True, (0, 1)), (1, False, (1, 0)), (2, True, (1, 0))]:
            tally = count([*message(1), Event(5, "received", LANE, 1, position, is_flagged)], 4, 6)
            self.assertEqual((tally.doubled, tally.redelivered), expected)

    def test_a_pause_counts_whole_though_it_outlasts_the_step(self):
        self.assertEqual(count(message(1) + message(9), 0, 2).pauses_s, {LANE: 8})

    def test_a_late_delivery_is_a_pause_though_other_messages_pass_it(self):
        events = [*message(1, ["sent", "confirmed"]), *message(2), Event(31, "received", LANE, 1)]
        self.assertEqual(count(events, 0, 2).pauses_s, {LANE: 30})

    def test_a_lane_that_never_comes_back_is_stalled(self):
        events = message(1) + message(3, ["sent"])
        self.assertEqual(count(events, 0, 10).pauses_s, {LANE: 9})
        self.assertIn(LANE, stalled_lanes(events, 2, "received"))
        self.assertNotIn(LANE, stalled_lanes(events, 0, "received"))

    def test_a_copy_in_the_backlog_does_not_hide_a_loss(self):
        tally = Tally()
        tally.add_backlog([1, *range(1, BACKLOG_COUNT)])
        self.assertEqual((tally.lost, tally.doubled), (1, 1))


if __name__ == "__main__":
    unittest.main()
