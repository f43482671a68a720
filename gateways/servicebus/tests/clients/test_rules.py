"""Rules through Microsoft's client, with SQLite as the judge of their SQL."""

import random
import sqlite3
from datetime import UTC, datetime, timedelta

import pytest
from azure.servicebus import ServiceBusMessage
from azure.servicebus.management import CorrelationRuleFilter, SqlRuleAction, SqlRuleFilter
from sdk import Namespace, receive

MESSAGES = 16
TEXTS = ["", "a", "A", "ab", "aéb", "a%", "b_a", "10", "9", "it's"]
#: The fractions are exact both in binary and in decimal.
COLUMNS = {"i": range(-4, 8), "j": range(3), "f": [-1.5, 0.25, 2.0, 5.0], "s": TEXTS, "t": TEXTS}
#: A word in braces stands for one of its own forms. At the greatest depth that is the first.
GRAMMAR = {
    "condition": ["{test}", "{not}({condition})", "{condition} AND {condition}", "{condition} or {condition}"],
    "test": [
        "{number} {sign} {number}",
        "{not}{text} {sign} {text}",
        "{number} {not}IN ({number}, {integer})",
        "{text} {not}in ({text}, {text}, {text})",
        "{text} {not}LIKE '{wildcard}{wildcard}{wildcard}' ESCAPE '!'",
        "s {not}like t",
        "{column} IS {not}NULL",
    ],
    "number": ["({integer})", "f", "2.5", "5e-1", "f / 2", "- {number}", "{number} * f", "{number} + {number}"],
    "integer": ["{digit}", "({integer})", "{digit} {operator} {integer}"],
}
WORDS = {
    "digit": ["i", "I", "[j]", "0", "2", "3", "-1"],
    "text": ["s", "S", '"t"', "t", "'a'", "'9'", "'it''s'", "NULL"],
    "wildcard": ["%", "%", "%", "_", "_", "a", "b", "!%", "!_", ""],
    "sign": ["=", "<>", "!=", "<", "<=", ">", ">="],
    "operator": "+-*/%",
    "not": ["", "NOT "],
    "column": list(COLUMNS),
}


class Generator:
    def __init__(self, chance, depth):
        self.chance = chance
        self.depth = depth

    def __getitem__(self, word):
        forms = WORDS.get(word) or GRAMMAR[word][: None if self.depth > 0 else 1]
        inner = self.depth - 1 if word != "test" else 3
        form = self.chance.choice(GRAMMAR[word] if word == "test" else forms)
        return form.format_map(Generator(self.chance, inner))


def subscribe(administration, topic, rules, **options):
    administration.create_topic(topic)
    administration.create_subscription(topic, "ruled", **options)
    administration.delete_rule(topic, "ruled", "$Default")
    for name, (condition, action) in rules.items():
        administration.create_rule(topic, "ruled", name, filter=condition, action=action and SqlRuleAction(action))


@pytest.fixture(scope="module")
def namespace(phalanx):
    with Namespace(phalanx) as namespace:
        yield namespace


@pytest.fixture
def administration(namespace):
    return namespace.administration()


@pytest.fixture
def client(namespace):
    with namespace.client() as client:
        yield client


def test_generated_rules_match_and_compute_as_in_sqlite(pytestconfig, administration, client):
    options = pytestconfig.option
    chance = random.Random(options.seed)
    database = sqlite3.connect(":memory:")
    database.executescript(f"PRAGMA case_sensitive_like = 1; CREATE TABLE sent ({', '.join(COLUMNS)})")
    messages = []
    for rowid in range(1, MESSAGES + 1):
        row = {name: chance.choice([*values, None]) for name, values in COLUMNS.items()}
        database.execute("INSERT INTO sent VALUES (:i, :j, :f, :s, :t)", row)
        properties = {name: value for name, value in row.items() if value is not None or rowid % 2}
        messages.append(ServiceBusMessage(str(rowid), application_properties=properties))
    rules = {}
    expected = set()
    for name in map(str, range(options.rules)):
        condition = Generator(chance, 3)["condition"]
        value = Generator(chance, 3)["number"]
        rules[name] = (SqlRuleFilter(condition), f"SET result = {value}")
        for rowid, result in database.execute(f"SELECT rowid, {value} FROM sent WHERE {condition}"):
            expected.add((name, rowid, result, type(result)))
    subscribe(administration, "generated", rules)
    client.get_topic_sender("generated").send_messages(messages)
    count = administration.get_subscription_runtime_properties("generated", "ruled").active_message_count
    found = set()
    for message in receive(client.get_subscription_receiver("generated", "ruled"), count):
        properties = message.application_properties
        result = properties[b"result"]
        found.add((properties[b"RuleName"].decode(), int(str(message)), result, type(result)))
    wrong = [(one, rules[one[0]][0].sql_expression, rules[one[0]][1]) for one in found ^ expected]
    assert not wrong and count == len(expected) > 0, f"--seed {options.seed}: {wrong[:3]}"


def test_plain_rules_share_a_message_and_an_action_moves_its_copy_to_a_session(administration, client):
    due = datetime(2030, 1, 2, tzinfo=UTC)
    parameters = {"@due": due, "@grace": timedelta(hours=1)}
    action = "SET sys.SessionId = customer; SET sys.Label = sys.Label + '!'; SET sys.TimeToLive = '0:10:00'"
    rules = {
        "correlated": (CorrelationRuleFilter(label="order", properties={"DUE": due}), None),
        "early": (SqlRuleFilter("due < @due + @grace", parameters), None),
        "moved": (CorrelationRuleFilter(correlation_id="c1", session_id="all"), action),
    }
    subscribe(administration, "orders", rules, requires_session=True)
    properties = {"customer": "ann", "due": due}
    order = ServiceBusMessage(
        "anvils", subject="order", correlation_id="c1", session_id="all", application_properties=properties
    )
    client.get_topic_sender("orders").send_messages(order)
    assert administration.get_subscription_runtime_properties("orders", "ruled").active_message_count == 2
    (plain,) = receive(client.get_subscription_receiver("orders", "ruled", session_id="all"), 1)
    (moved,) = receive(client.get_subscription_receiver("orders", "ruled", session_id="ann"), 1)
    assert plain.subject == "order" and b"RuleName" not in plain.application_properties
    assert (moved.subject, moved.session_id, moved.time_to_live) == ("order!", "ann", timedelta(minutes=10))
    assert moved.message_id == plain.message_id
