"""What an operator does at three in the morning, from the overview, by mouse or by keyboard alone."""

import re

from phalanx_harness import wait_until
from playwright.sync_api import expect

#: Presses of Tab after which a control counts as out of reach.
TABS_MAX = 120


class Mouse:
    name = "mouse"

    def __init__(self, page):
        self.page, self.clicks = page, 0

    def press(self, control):
        self.clicks += 1
        with self.page.expect_navigation():
            self.activate(control.first)

    def activate(self, control):
        control.click()

    def link(self, name, within="main"):
        self.press(self.page.locator(within).get_by_role("link", name=name))

    def button(self, name):
        self.press(self.page.get_by_role("button", name=name))

    def enter(self, label, text):
        """Clicks into a field, types, and presses Enter."""
        self.clicks += 1
        self.page.get_by_label(label).click()
        with self.page.expect_navigation():
            self.page.keyboard.type(f"{text}\n")

    def sees(self, pattern, within="main"):
        expect(self.page.locator(within)).to_contain_text(re.compile(pattern.replace(" ", r"\s+")))


class Keyboard(Mouse):
    name = "keyboard"

    def activate(self, control):
        control.wait_for()
        for _ in range(TABS_MAX):
            if control.evaluate("control => control === document.activeElement"):
                return self.page.keyboard.press("Enter")
            self.page.keyboard.press("Tab")
        raise AssertionError(f"Tab does not reach {control}")


def what_is_wrong(hand, shop):
    """What is wrong, and is anything lost?"""
    hand.sees("Node 3 has not answered .* All shards are served.", "h1")
    hand.sees("Node 3 .*uploads is nearly full.*orders has had no consumer", "#findings")


def which_queue_falls_behind(hand, shop):
    """Which queue falls behind, and since when?"""
    hand.sees(r"orders has had no consumer since [\d: -]+\. [\d,]+ messages wait, the oldest for")
    hand.sees("no consumer", "tr:has(a:text-is('orders'))")


def why_does_nobody_work(hand, shop):
    """Why does nobody work on orders?"""
    hand.link(re.compile("^orders$"), "#first")
    hand.sees(r"no consumer since .* The last consumer was billing-3 \(user:billing, 127.0.0.1", "#health")


def who_holds_the_group(hand, shop):
    """Who holds what blocks this group?"""
    hand.link("payments", "#first")
    hand.link("Groups")
    hand.sees(r"cust-7payments-2 \(user:billing, 127.0.0.1:\d+\)in flight for \d+")


def what_does_it_say(hand, shop):
    """What does a failed message say, and who had it?"""
    hand.link("Dead letters", "nav.side")
    hand.link(re.compile("order"), "tr:has-text('no VAT id')")
    hand.sees(r'"total": 1844674407370954\d{4}.*', "#message")
    hand.sees("Came frominvoices, rejected .*Causeno VAT id for this customerLast held bybilling-7", "#message")


def send_back(hand, shop):
    """Send back what failed, at a limited rate"""
    shop.failed_before = shop.info("failed")["ready"]
    hand.link("Dead letters", "nav.side")
    hand.link("Send back …")
    hand.sees("phalanx queue move failed --servers [\\d.:]+ --namespace shop --back --rate 100")
    # At that rate, the job could end before `stop_it`. At this one, it outlasts all time limits on the way there.
    hand.page.get_by_label("Messages a second").fill("1")
    hand.sees(r"--back --rate 1(?!\d)")
    hand.button(f"Send back {shop.failed_before:,} messages")
    hand.sees(rf"Sending back from failed[1-9][\d,]* of {shop.failed_before:,}", "#jobs")


def stop_it(hand, shop):
    """That was wrong: stop it"""
    hand.button("Stop")
    job = hand.page.locator("#job-list .job").first
    expect(job).to_contain_text("stopped")
    done = int(re.search(r"([\d,]+) of", job.inner_text())[1].replace(",", ""))
    assert 0 < done < shop.failed_before
    wait_until("the rest stays", lambda: shop.info("failed")["ready"] == shop.failed_before - done)


def raise_the_limit(hand, shop):
    """The queue is nearly full"""
    hand.link("Open the queue", ".banner:has-text('uploads')")
    hand.link(re.compile("^Change$"))
    expect(hand.page.get_by_label("Most messages")).to_be_focused()
    hand.page.keyboard.press("Control+a")
    hand.page.keyboard.type("5,000")
    hand.sees("phalanx queue update uploads --servers [\\d.:]+ --namespace shop --length-max 5000")
    hand.button("Save")
    assert shop.info("uploads")["settings"]["length_max"] == 5000
    shop.run("queue", "update", "uploads", "--length-max", "1000")


def wait_replace_or_remove(hand, shop):
    """A node is dead: wait, replace or remove?"""
    hand.link("What to do")
    hand.sees(r"Node 3 has not answered since [\d: -]+\. Others lead its shards; one more loss would stop them all")
    hand.sees("No automatic repair is due: that needs a spare node")


def who_changed_it(hand, shop):
    """Who changed this queue?"""
    hand.link(re.compile("^emails$"), "#first")
    hand.link(re.compile("changed .* by user:bob"))
    hand.sees("user:bob .*UpdateQueue")


#: Each task, with the most clicks that it may take.
TASKS = [
    (what_is_wrong, 0),
    (which_queue_falls_behind, 0),
    (why_does_nobody_work, 1),
    (who_holds_the_group, 2),
    (what_does_it_say, 2),
    (send_back, 3),
    (stop_it, 1),
    (raise_the_limit, 3),
    (wait_replace_or_remove, 1),
    (who_changed_it, 2),
]


def run(page, shop):
    for kind in (Mouse, Keyboard):
        for task, clicks_max in TASKS:
            page.goto(f"{shop.url()}overview?ns=shop")
            hand = kind(page)
            task(hand, shop)
            assert hand.clicks <= clicks_max, f"{task.__doc__}: {hand.clicks} clicks"
            print(f"{kind.name:8}  {hand.clicks} of {clicks_max} clicks  {task.__doc__}")
