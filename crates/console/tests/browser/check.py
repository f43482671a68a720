#!/usr/bin/env python3
"""The console in a real browser, against three real nodes of which one is killed: `check.py BINARY`."""

import http.client
import json
import re
import ssl
import subprocess
import sys
import tempfile
import threading
import urllib.request
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import gateway_tasks
import tasks
from depot import Depot
from phalanx_harness import NODES, TIMEOUT_S, Cluster, wait_until
from playwright.sync_api import expect
from shop import Shop, chromium, sign_in

PAGES = [
    "overview?",
    "queues?",
    "queue?name=orders&",
    "groups?name=orders&",
    "messages?name=failed&open=3001&",
    "dead-letters?",
    "topics?",
    "topic?name=events&",
    "schedules?",
    "cluster?",
    "node?node=3&",
    "policies?",
    "access?who=bob&to=purge&name=orders&",
    "activity?",
    "create-queue?",
    "change-queue?name=orders&",
    "purge-queue?name=orders&",
    "start-job?name=failed&do=move&",
    "send?name=orders&",
    "put-policy?",
    "add-rule?",
    "change-access?name=user:bob&",
    "hand-over?group=1&",
    "move-queue?name=orders&",
    "seek?name=events/search&",
]
NEEDS_NAME = {"button", "link", "textbox", "searchbox", "combobox", "checkbox", "image", "table"}


@contextmanager
def serve(answer):
    """A web server on another port of loopback. `answer` gets each request."""
    methods = {"do_GET": answer, "do_POST": answer, "log_message": lambda *_: None}
    server = ThreadingHTTPServer(("127.0.0.1", 0), type("Handler", (BaseHTTPRequestHandler,), methods))
    threading.Thread(target=server.serve_forever).start()
    try:
        yield f"http://127.0.0.1:{server.server_port}"
    finally:
        server.shutdown()


def every_control_has_a_name_and_fits_a_telephone(page, shop, addresses=PAGES, namespace="shop"):
    devtools = page.context.new_cdp_session(page)
    for address in addresses:
        assert page.goto(f"{shop.url()}{address}ns={namespace}").ok, address
        nodes = [node for node in devtools.send("Accessibility.getFullAXTree")["nodes"] if not node["ignored"]]
        unnamed = [node["role"]["value"] for node in nodes if not node.get("name", {}).get("value")]
        assert not NEEDS_NAME.intersection(unnamed), f"{address}: {NEEDS_NAME.intersection(unnamed)} without a name"
        page.set_viewport_size({"width": 390, "height": 800})
        assert page.evaluate("document.documentElement.scrollWidth") <= 390, f"{address} is too wide"
        page.set_viewport_size({"width": 1360, "height": 900})


def operators_of_other_systems_find_what_they_made(page, shop):
    with Depot(shop.binary) as depot:
        every_control_has_a_name_and_fits_a_telephone(page, depot, gateway_tasks.PAGES.values(), "default")
        gateway_tasks.run(page, depot)
        page.goto(f"{depot.url()}queues")
        for queue in ["labels", "shipping.dead"]:
            page.get_by_role("checkbox", name=queue).check()
        page.get_by_role("button", name="Purge …").click()
        page.get_by_label("to confirm").fill("2 queues")
        page.get_by_role("button", name="Purge 2 queues").click()
        expect(page.get_by_role("status")).to_contain_text("The purge of 2 queues")
        assert depot.waiting("labels") == depot.waiting("shipping.dead") == 0


def the_overview_has_the_namespaces_that_the_viewer_may_see(page, shop):
    for namespace in ["returns", "payroll"]:
        shop.run("--namespace", namespace, "queue", "create", "inbox", "--length-max", "1")
        shop.run("--namespace", namespace, "send", "inbox", "x")
    shop.run("--namespace", "returns", "access", "allow", "user:ann", "observe")
    page.goto(f"{shop.url()}overview?ns=shop")
    expect(page.locator("#findings")).to_contain_text("In returns: inbox is full")
    expect(page.locator("body")).not_to_contain_text("payroll")


def ten_tabs_follow_the_numbers_and_keep_focus_and_selection(page, shop):
    tabs = [page.context.new_page() for _ in range(10)]
    for tab in tabs:
        tab.goto(f"{shop.url()}queues?ns=shop")
    tabs[-1].get_by_role("link", name="orders").focus()
    tabs[-1].evaluate("getSelection().selectAllChildren(document.activeElement)")
    cells = [tab.locator("tr:has(a:text-is('orders')) td").nth(2) for tab in tabs]
    for cell, first in [(cell, cell.inner_text()) for cell in cells]:
        expect(cell).not_to_have_text(first)
    assert tabs[-1].evaluate("[document.activeElement.textContent, String(getSelection())]") == ["orders"] * 2
    for tab in tabs:
        tab.close()


def keys_move_and_select_until_they_are_switched_off(page, shop):
    page.goto(f"{shop.url()}overview?ns=shop")
    page.keyboard.type("/failed")
    with page.expect_navigation():
        page.keyboard.press("Enter")
    page.get_by_role("link", name="Messages").click()
    page.wait_for_load_state()
    page.keyboard.type("jxjjxk")
    expect(page.locator("#selected")).to_have_text("2 selected")
    page.get_by_role("button", name="Delete …").click()
    expect(page.get_by_role("button", name="Delete 2 messages")).to_be_visible()
    page.wait_for_load_state()
    with page.expect_navigation(url=re.compile("/queues")):
        page.keyboard.type("gq")
    page.keyboard.type("?")
    page.get_by_label("Use these keys").uncheck()
    page.reload()
    page.keyboard.type("/")
    expect(page.locator("#find")).not_to_be_focused()


def rights_grey_out_buttons_and_name_their_rule(page, shop):
    page.goto(f"{shop.url()}access?ns=shop&who=bob&to=purge&name=orders")
    expect(page.locator("#answer")).to_have_text(re.compile("^No: user:bob .* decides: deny manage on orders in shop"))
    with page.context.browser.new_context() as context:
        guest = sign_in(context, shop.url(), "guest")
        guest.goto(f"{shop.url()}queue?ns=shop&name=uploads")
        expect(guest.get_by_role("button", name="Purge … needs manage")).to_be_disabled()
        assert guest.goto(f"{shop.url()}messages?ns=shop&name=uploads").status == 403
        form = {"uid": str(shop.info("uploads")["uid"]), "confirm": "uploads"}
        purge = f"{shop.url()}purge-queue?ns=shop&name=uploads"
        assert context.request.post(purge, form=form, headers={"sec-fetch-site": "same-origin"}).status == 403
    shop.run("access", "allow", "user:billing", "browse", "uploads")
    replace = shop.command("queue", "replace", "uploads", "1", "--to", "uploads", "x", user="billing")
    assert "may not administrate" in subprocess.run(**replace, stderr=subprocess.PIPE).stderr
    assert shop.info("uploads")["ready"] == 900


def a_subscriber_is_offered_changes_of_its_own_subscription(page, shop):
    shop.run("topic", "create", "offers")
    for name in ["ours", "theirs"]:
        shop.run("subscription", "create", "offers", name)
    shop.run("access", "allow", "user:guest", "subscribe", "offers")
    shop.run("access", "allow", "user:guest", "manage", "offers/ours")
    shop.run("access", "deny", "user:bob", "manage", "offers")
    with page.context.browser.new_context() as context:
        guest = sign_in(context, shop.url(), "guest")
        for path in ["queue", "change-queue", "delete-queue", "seek", "mark"]:
            for name in ["ours", "theirs"]:
                assert guest.goto(f"{shop.url()}{path}?ns=shop&name=offers/{name}").ok
                refused = guest.get_by_role("button", name="needs manage")
                assert (refused.count() == 0) == (name == "ours"), (path, name)
        guest.goto(f"{shop.url()}topic?ns=shop&name=offers")
        expect(guest.get_by_role("button", name="Mark needs manage")).to_have_count(1)
    for question, answer in [("purge", "Yes"), ("delete", "No")]:
        page.goto(f"{shop.url()}access?ns=shop&who=bob&to={question}&name=offers/ours")
        expect(page.locator("#answer")).to_contain_text(f"{answer}: user:bob")


def a_page_on_another_port_cannot_send_a_form(page, shop):
    def answer(request):
        request.send_response(200)
        request.send_header("content-type", "text/html")
        request.end_headers()
        action = f"{shop.url()}create-queue?ns=shop&new-name=planted"
        request.wfile.write(f'<form method="post" action="{action}"><button>Win</button></form>'.encode())

    with serve(answer) as foreign:
        page.goto(foreign)
        page.get_by_role("button").click()
        expect(page.locator("body")).to_contain_text("Nothing was changed")
    assert "planted" not in shop.run("queue", "list")


def it_works_behind_three_prefixes(page, shop):
    for prefix, is_stripped in [("/console/", True), ("/console/", False), ("/teams/a b/queues/", True)]:
        quoted = prefix.replace(" ", "%20")

        def answer(request):
            if not request.path.startswith(quoted):
                return request.send_error(404)
            node = http.client.HTTPConnection("127.0.0.1", shop.cluster.console_ports[NODES[0]])
            body = request.rfile.read(int(request.headers.get("content-length", 0)))
            path = request.path[len(quoted) - 1 :] if is_stripped else request.path
            node.request(request.command, path, body, dict(request.headers))
            response = node.getresponse()
            request.send_response_only(response.status)
            for name, value in response.getheaders():
                request.send_header(name, value)
            request.end_headers()
            request.wfile.write(response.read())

        with serve(answer) as proxy, page.context.browser.new_context() as context:
            behind = sign_in(context, proxy + quoted, "ann")
            behind.get_by_role("link", name="Topics").click()
            behind.get_by_role("link", name="events/billing").click()
            behind.get_by_role("link", name="Change", exact=True).click()
            behind.get_by_role("button", name="Save").click()
            expect(behind.get_by_role("status")).to_contain_text("are saved")
            expect(behind.locator("nav.side")).to_have_css("display", "flex")
            assert [cookie["path"] for cookie in context.cookies()] == [quoted.rstrip("/")]


def commands_to_copy_do_what_the_pages_say(page, shop):
    def run_shown_command():
        command = page.locator("main .command code").first.inner_text()
        script = f'phalanx() {{ "$0" "$@"; }}; {command}'
        shell = {**shop.command(), "args": ["bash", "-c", script, shop.binary]}
        return subprocess.run(**shell, check=True, stdout=subprocess.PIPE).stdout

    name, body = "-it's $(odd)", "first\u202e\nsecond 'line'"
    forms = [
        ("create-queue", {"Name": name, "Time to live": "2 hours", "Most messages": "1,000"}),
        (f"send?name={name}", {"Body": body, "Ordering key": "-k", "Headers": "country: de"}),
        (f"change-queue?name={name}", {"Time to live": "", "Most bytes": "1.5 MiB"}),
        (f"edit-message?name={name}&open=1", {"Body": body + "!"}),
        (f"start-job?name={name}&do=move&state=ready&body=line&key=-k&newer=1h", {"To the queue": "uploads"}),
        ("put-policy", {"Name": "p", "Pattern": "none.#", "Lease": "1 min"}),
        ("add-rule", {"Who": "carl"}),
        ("change-access?name=user:carl", {"Bytes a second": "1 MiB"}),
        ("pause-schedule?name=emails&schedule=digest&do=pause", {}),
        ("mark?name=events/search", {"Name of the mark": "m"}),
    ]
    for address, typed in forms:
        page.goto(f"{shop.url()}{address}{'&' if '?' in address else '?'}ns=shop")
        for label, text in typed.items():
            before = page.locator("main .command code").inner_text()
            page.locator("#change").get_by_label(re.compile(f"^{label}")).fill(text)
            expect(page.locator("main .command code")).not_to_have_text(before)
        run_shown_command()
    page.goto(f"{shop.url()}messages?ns=shop&name=uploads&filter=country='de'&body=second&state=ready")
    assert "'line'!" in run_shown_command()


def the_command_serves_it_with_a_key_that_works_once(page, shop):
    process = subprocess.Popen(**shop.command("console", "--listen", "0", user="bob"), stdout=subprocess.PIPE)
    try:
        url = process.stdout.readline().strip()
        with page.context.browser.new_context(java_script_enabled=False) as context:
            plain = context.new_page()
            plain.goto(url)
            plain.get_by_role("link", name="Queues", exact=True).click()
            plain.get_by_role("link", name="Create a queue").click()
            plain.get_by_label("Name", exact=True).fill("without-scripts")
            plain.get_by_role("button", name="Create").click()
            expect(plain.get_by_role("status")).to_contain_text("without-scripts is ready")
        assert page.goto(url).status == 401
    finally:
        process.terminate()
        process.wait()


def a_node_serves_it_with_a_certificate_of_its_own(page, shop):
    with tempfile.TemporaryDirectory() as directory:
        for words in [["ca"], ["node", "console", "--hosts", "127.0.0.1"]]:
            subprocess.run([shop.binary, "cert", *words, "--dir", directory], check=True, capture_output=True)
        files = f"certificate = '{directory}/console.pem'\nkey = '{directory}/console.key'\n"
        with Cluster(shop.binary, shards=1, console="secure", console_config=files) as cluster:
            trust = ssl.create_default_context(cafile=f"{directory}/ca.pem")
            with urllib.request.urlopen(
                f"https://127.0.0.1:{cluster.console_ports[NODES[0]]}/", context=trust
            ) as answer:
                assert "Overview · secure" in answer.read().decode()


def each_message_is_in_one_place_when_the_leader_dies_during_a_job(page, shop):
    shop.run("queue", "create", "lost")
    shard = shop.info("lost")["shard"]
    shop.run("queue", "create", "work", "--dead-letter", "lost")
    if shop.info("work")["shard"] == shard:
        shop.run("cluster", "move-queue", "work", str(shard % 4 + 1))
    shop.reject("work", 1000, "worker", "")
    wait_until("all are dead letters", lambda: shop.info("lost")["ready"] == 1000)
    shop.run("cluster", "transfer-leader", str(shard), str(NODES[1]))
    page.goto(f"{shop.url()}start-job?ns=shop&name=lost&do=back")
    page.get_by_role("button", name="Send back 1,000 messages").click()
    wait_until("the job is under way", lambda: shop.info("work")["ready"] >= 100)
    before = shop.info("lost")
    shop.cluster.kill(NODES[1])
    assert before["leader_node"] == NODES[1] and before["ready"] > 0
    page.goto(f"{shop.url()}activity?ns=shop")
    expect(page.locator("#job-list .job").first).to_contain_text("done")
    wait_until("all have arrived", lambda: shop.info("lost")["leaving"] + shop.info("lost")["ready"] == 0)
    lines = shop.run("queue", "peek", "work", "--count", "2000").splitlines()
    orders = sorted(json.loads(json.loads(line)["body"])["order"] for line in lines)
    assert orders == [f"A-{77000 + number}" for number in range(1000)]
    shop.run("queue", "delete", "work", "--yes")
    shop.run("queue", "delete", "lost", "--yes")
    shop.cluster.restart(NODES[1])


def without_a_majority_the_overview_still_says_what_is_wrong(page, shop):
    shop.stop_traffic()
    page.goto(f"{shop.url()}overview?ns=shop")
    shop.cluster.kill(NODES[1])
    expect(page.locator("h1")).to_contain_text("Queues are not served: no shard has a leader")
    expect(page.locator("#figures")).to_contain_text("Waitingunknown")
    expect(page.locator("main")).not_to_contain_text("queue create")
    shop.cluster.kill(NODES[0])
    expect(page.get_by_text("no answer since")).to_be_visible()


def main(binary):
    expect.set_options(timeout=TIMEOUT_S * 1000)
    with Shop(binary) as shop, chromium() as browser:
        context = browser.new_context(viewport={"width": 1360, "height": 900})
        complaints = []
        context.on("weberror", lambda error: complaints.append(str(error.error)))
        context.on("console", lambda line: "Content Security Policy" in line.text and complaints.append(line.text))
        page = sign_in(context, shop.url(), "ann")

        def check(function):
            function(page, shop)
            assert not complaints, complaints
            print("ok:", function.__name__.replace("_", " "), flush=True)

        check(operators_of_other_systems_find_what_they_made)
        check(a_node_serves_it_with_a_certificate_of_its_own)
        check(each_message_is_in_one_place_when_the_leader_dies_during_a_job)
        shop.open_for_business(scale=0.5)
        shop.get_into_trouble()
        tasks.run(page, shop)
        for function in [
            every_control_has_a_name_and_fits_a_telephone,
            ten_tabs_follow_the_numbers_and_keep_focus_and_selection,
            keys_move_and_select_until_they_are_switched_off,
            rights_grey_out_buttons_and_name_their_rule,
            the_overview_has_the_namespaces_that_the_viewer_may_see,
            a_page_on_another_port_cannot_send_a_form,
            it_works_behind_three_prefixes,
            commands_to_copy_do_what_the_pages_say,
            the_command_serves_it_with_a_key_that_works_once,
            a_subscriber_is_offered_changes_of_its_own_subscription,
            without_a_majority_the_overview_still_says_what_is_wrong,
        ]:
            check(function)


if __name__ == "__main__":
    main(sys.argv[1])
