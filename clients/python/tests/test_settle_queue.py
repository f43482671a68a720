"""The settle queue, without a server."""

import time
import unittest

from phalanx import errors
from phalanx._core.lease import Lease
from phalanx._core.settle_queue import ACK, Action, SettleQueue
from phalanx.v1 import messages_pb2 as pb

TOKEN = 7
OVER = pb.SettleOutcome(tokens=pb.TokenRange(first=TOKEN, last=TOKEN), result=pb.SETTLE_RESULT_LEASE_OVER)


class Repetitions(unittest.IsolatedAsyncioTestCase):
    """An ended lease is a definite answer to a settle that was sent once, not to a repeated one."""

    def setUp(self) -> None:
        self.settle_queue = SettleQueue(30.0)
        self.lease = Lease(TOKEN, time.monotonic() + 30.0)

    async def test_the_first_answer_is_believed(self) -> None:
        settled = self.settle_queue.add(self.lease, ACK)
        self.settle_queue.next_frame()
        self.settle_queue.apply_outcome(OVER)
        with self.assertRaises(errors.LeaseOver):
            await settled

    async def test_after_a_broken_stream_the_outcome_is_unknown(self) -> None:
        settled = self.settle_queue.add(self.lease, ACK)
        self.settle_queue.next_frame()
        self.settle_queue.requeue_unanswered()
        self.settle_queue.next_frame()
        self.settle_queue.apply_outcome(OVER)
        with self.assertRaises(errors.OutcomeUnknown):
            await settled

    async def test_after_a_repeated_call_the_outcome_is_unknown(self) -> None:
        settled = self.settle_queue.add(self.lease, ACK)
        self.settle_queue.next_frame()
        self.settle_queue.mark_repeated()
        self.settle_queue.finish_unanswered()
        with self.assertRaises(errors.OutcomeUnknown):
            await settled

    async def test_an_extension_leaves_nothing_behind(self) -> None:
        extended = self.settle_queue.add(self.lease, Action(pb.SETTLE_ACTION_EXTEND))
        self.settle_queue.next_frame()
        self.settle_queue.mark_repeated()
        self.settle_queue.apply_outcome(OVER)
        with self.assertRaises(errors.LeaseOver):
            await extended


if __name__ == "__main__":
    unittest.main()
