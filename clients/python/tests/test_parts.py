"""The client finds the same parts as the nodes and the Rust client."""

import unittest

from phalanx._core.parts import layout


class Layout(unittest.TestCase):
    def test_a_key_has_the_same_part_in_every_client(self):
        for key, numbers in [("a", [2, 3, 8, 63]), ("customer-18", [1, 1, 2, 11]), ("größe", [2, 2, 5, 33])]:
            self.assertEqual([layout.of_key(key.encode(), count) + 1 for count in (2, 3, 8, 64)], numbers)

    def test_tokens_and_sequences_of_no_part_go_to_one_that_exists(self):
        self.assertEqual([layout.of_token(token, 4) for token in (1, 2**53 + 1, 2**64 - 1)], [0, 1, 3])
        self.assertEqual([layout.of_sequence(one, 4) for one in (0, 2 * 10**14 + 1, 2**64 - 1)], [0, 1, 3])
