"""The classes of settings have every setting of the API."""

import unittest

import phalanx
from phalanx.v1 import admin_pb2


def sample(field):
    if field.type == field.TYPE_MESSAGE:
        return {"delay_ms": 1000}
    if field.type == field.TYPE_STRING:
        return "some"
    if field.type == field.TYPE_BOOL:
        return True
    return [1] if field.default_value == [] else 1


class Settings(unittest.TestCase):
    def test_every_field_of_the_api_survives_both_conversions(self):
        for name in ["QueueSettings", "SubscriptionSettings", "TopicSettings"]:
            message = getattr(admin_pb2, name)
            for field in message.DESCRIPTOR.fields:
                with self.subTest(field.full_name):
                    sent = message(**{field.name: sample(field)})
                    self.assertEqual(getattr(phalanx, name).from_wire(sent).to_wire(), sent)
