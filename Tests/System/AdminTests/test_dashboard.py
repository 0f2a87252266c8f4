"""The dashboard in a real browser, on a cluster that works."""

import base64
import json
import os
import re
import time
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import quote

import pytest

from blackbox import flash
from blackbox.cluster import Cluster
from blackbox.servers import LOGIN, Server
from blackbox.timing import Timing
from blackbox.waiting import wait_until
from browser import Page
from pages import api, get
from test_hot_copies import crowd

#: KILN_PICTURES names a folder that receives a picture of each.
WIDTHS = {"narrow": (400, 900), "wide": (1400, 900)}


@pytest.fixture
def page(trio: Cluster, tmp_path: Path) -> Iterator[Page]:
    with Page(tmp_path / "profile", 1400, 900) as page:
        page.open(f"http://127.0.0.1:{trio.nodes[0].http_port}/")
        wait_until(lambda: text(page, "#sentence") == "All 3 nodes are serving.", "the page has asked the node", 60)
        yield page
        assert page.complaints == []


def text(page: Page, selector: str) -> str | None:
    return page.run(f"document.querySelector({json.dumps(selector)})?.innerText ?? null")


def key_rows(page: Page) -> dict[str, str]:
    """The state that the page shows of each key."""
    return page.run(
        "Object.fromEntries([...document.querySelectorAll('#keys tbody tr[data-key]')]"
        ".map(row => [row.querySelector('button').textContent, row.cells[1].textContent]))"
    )


def await_chart(page: Page, seconds: int) -> None:
    """Waits until the first chart has drawn that many more seconds.

    The number of points does not show this, because it stops growing once the node is five minutes old.
    """
    newest, line = "rates.points.at(-1).time", "document.querySelector('#charts path').getAttribute('d')"
    time_before, line_before = page.run(f"[{newest}, {line}]")
    wait_until(lambda: page.run(newest) >= time_before + seconds, "the chart gets new points")
    assert page.run(line) != line_before


def test_it_is_one_document_that_needs_no_other(trio: Cluster) -> None:
    status, headers, body = get(trio.nodes[0], "/")
    assert status == 200
    assert headers["content-type"] == "text/html; charset=utf-8"
    # The browser itself refuses whatever comes from elsewhere.
    assert headers["content-security-policy"].startswith("default-src 'none'")
    for word in [b'<link rel="stylesheet', b" src=", b"@import", b"innerHTML", b"@nonce@", b"@script@"]:
        assert word not in body
    assert get(trio.nodes[0], "/")[2] != body, "each page has a nonce of its own"


def test_its_address_may_hold_a_login(users: Path, tmp_path: Path) -> None:
    name, password = map(quote, LOGIN.decode().split(" "))
    with Server("kiln", "-t", "1", "-Y", str(users), login=LOGIN) as node, Page(tmp_path / "profile", 1400, 900) as page:
        page.open(f"http://{name}:{password}@127.0.0.1:{node.http_port}/")
        wait_until(lambda: text(page, "#sentence") == "The node is serving.", "the page has asked the node")


def test_it_shows_the_flash_file(tmp_path: Path) -> None:
    with Server("kiln", "-t", "1", *flash.options(tmp_path)) as node, Page(tmp_path / "profile", 1400, 900) as page:
        keys = flash.names("page:", 3)
        flash.store(node, keys)
        flash.evict(node, until=1 << 20)
        hits = len(keys) - len(flash.missing(node, keys))
        figures = api(node, "cluster")["flash"]
        assert figures["hits"] == hits > 0 and 1 << 20 < figures["used_bytes"] < figures["limit_bytes"] <= 96 << 20
        page.open(f"http://127.0.0.1:{node.http_port}/")
        wait_until(lambda: f"Since the start: {hits} hit" in (text(page, "#flash") or ""), "the page shows the hits")
        assert text(page, "#flash").startswith(f"Flash on this node: {figures['items']} items, ")


def test_the_nodes_follow_the_banner(page: Page) -> None:
    parts = ["#health", "#nodes-title", "#hotkeys", "#charts", "#events"]
    tops = page.run(f"{parts}.map(part => document.querySelector(part).offsetTop)")
    assert tops == sorted(tops)
    # A passing warning makes the banner taller.
    wait_until(lambda: page.run("document.querySelector('#nodes-title').offsetTop") < 250, "the nodes are in view")


def test_the_chart_and_the_table_show_the_same_rate(trio: Cluster, page: Page) -> None:
    figures = """[document.querySelectorAll('#charts figure b')[1].textContent,
        [...document.querySelectorAll('#nodes tbody tr')].find(row => !row.querySelector('a')).cells[3].textContent]"""
    owners = trio.owners([f"rate:{number}" for number in range(50)])
    with crowd(trio, next(key for key, owner in owners.items() if owner == 0)):
        chart, table = wait_until(lambda: (both := page.run(figures))[1] not in ("0", "\u2013") and both, "traffic")
    assert chart == table
    assert page.run("rates.points.every(({values: [all, own]}) => all === null || all >= 0.999 * own)")


def test_it_shows_memory_evictions_and_versions(trio: Cluster, page: Page) -> None:
    with trio.nodes[0].connect() as connection:
        for number in range(30):
            assert connection.set(b"large:%d" % number, b"x" * 10_000) == b"STORED"
    stored = int(trio.nodes[0].statistics()["bytes"])
    latest = "[memory, evictions].map(chart => chart.points.at(-1)?.values[0])"
    wait_until(lambda: stored > 10_000 and page.run(latest) == [stored, 0], lambda: f"{page.run(latest)}, {stored}")
    versions = page.run("[...document.querySelectorAll('#nodes tbody td:last-child')].map(cell => cell.textContent)")
    assert versions == [trio.nodes[0].statistics()["kiln_version"]] * 3


def test_bytes_have_the_units_of_the_command_line(page: Page) -> None:
    assert page.run("[999, 1536, 64 << 20].map(bytes)") == ["999 B", "1.50 KiB", "64.0 MiB"]


def test_a_rebalancing_is_one_event(tmp_path: Path) -> None:
    with Cluster([1, 1]) as cluster, Page(tmp_path / "profile", 1400, 900) as page:
        node = cluster.nodes[0]
        page.open(f"http://127.0.0.1:{node.http_port}/")
        node.verb("drain n1")
        wait_until(lambda: "rebalancing from" in (text(page, "#events") or ""), "the page shows the rebalancing")
        wait_until(lambda: any("is complete" in one["text"] for one in node.verb("events")["events"]), "a hand-off ends")
        wait_until(lambda: re.search(r"[1-9]\d* hand-offs? completed", text(page, "#events")), "the page counts it")
        assert not re.search("is complete|switched owners|moving", text(page, "#events"))


def test_it_tells_which_keys_move(trio: Cluster, page: Page) -> None:
    wait_until(lambda: text(page, "#moves") == "No keys are moving.", "it knows the plan")
    trio.nodes[0].verb("rebalance pause")
    wait_until(lambda: "paused" in (text(page, "#moves") or ""), "it tells of the pause")
    wait_until(lambda: text(page, "#sentence") == "Rebalancing is paused.", "the banner has the verdict of kiln status", 60)
    wait_until(lambda: text(page, "#more").endswith("kiln rebalance resume"), "the banner has its command", 60)
    trio.nodes[0].verb("rebalance resume")
    wait_until(lambda: text(page, "#sentence") == "All 3 nodes are serving.", "the warning ends", 60)
    wait_until(lambda: text(page, "#moves") == "No keys are moving.", "it goes on")


def test_it_updates_live_and_shows_a_hot_key_at_once(trio: Cluster, page: Page, timing: Timing) -> None:
    key = "celebrity"
    with crowd(trio, key):
        owner = trio.nodes[trio.owner(key)]

        def is_hot() -> bool:
            answer = owner.why(key)
            return answer["state"] == "hot"

        wait_until(is_hot, "the key is promoted")
        promoted = time.monotonic()
        wait_until(lambda: key_rows(page).get(key) == "hot", "the page shows it", 10)
        assert time.monotonic() - promoted < timing.pick(idle=2, loaded=10)
        # The readers run as fast as they can, so the owner's may get far enough ahead for a warning.
        wait_until(
            lambda: re.search(r"(key is|keys are) hot\.|One hot key gives", (text(page, "#health") or "").replace("No key", "")),
            "the banner reports the hot key",
        )
        # Rates move from second to second.
        shown = {text(page, "#charts figure b")}
        wait_until(lambda: shown.add(text(page, "#charts figure b")) or len(shown) > 3, "figures change")
        await_chart(page, seconds=2)
        # The keyboard opens the details, and they stay open.
        page.run("document.querySelector('#keys button').focus()")
        for kind in ["keyDown", "keyUp"]:
            page.ask(
                "Input.dispatchKeyEvent", type=kind, key="Enter", code="Enter", text="\r", windowsVirtualKeyCode=13
            )
        wait_until(lambda: "Heat" in (text(page, ".why") or ""), "the details are there")
        await_chart(page, seconds=3)
        assert "Heat" in (text(page, ".why") or "")
        assert page.run("document.activeElement.tagName") == "BUTTON", "the keyboard's place is kept"


def test_it_opens_with_the_time_before(trio: Cluster, page: Page) -> None:
    node = trio.nodes[0]
    wait_until(
        lambda: sum(second["cluster_ops_per_s"] is not None for second in api(node, "history")["seconds"]) > 8,
        "the node has some seconds behind it",
    )
    page.open(f"http://127.0.0.1:{node.http_port}/")
    wait_until(lambda: text(page, "#sentence") == "All 3 nodes are serving.", "the page has asked the node", 60)
    for line in ("one", "two"):
        assert page.run(f"document.querySelector('#charts .line.{line}').getAttribute('d').split('L').length") > 7


def test_a_link_keeps_the_keyboard_while_its_row_goes_on(trio: Cluster, page: Page) -> None:
    figure = "#nodes tbody tr:nth-child(2) .number"
    page.run(f"document.querySelector('#nodes a').focus(); document.querySelector('{figure}').textContent = 'old'")
    wait_until(lambda: text(page, figure) != "old", "figures change")
    assert page.run("document.activeElement.tagName") == "A"


HOSTILE = [
    b"<script>document.title='owned'</script>",
    b"<img/src=x/onerror=document.title='owned'>",
    b"k" * 250,
    bytes([1, 2, 27, 127, 255, 0, 13, 10]),
    b"'\"&amp;\\u003cb\\u003e",
]


def test_hostile_names_are_only_text(trio: Cluster, page: Page) -> None:
    # The longest key is sent as it is: in base64 it would be too long.
    request = b"".join(
        b"mg %s v\r\n" % key if len(key) == 250 else b"mg %s b v\r\n" % base64.b64encode(key) for key in HOSTILE
    )

    def ask_often() -> None:
        for node in trio.nodes:
            with node.connect() as connection:
                for _ in range(200):
                    connection.send(request)
                    for _ in HOSTILE:
                        connection.read_line()

    shown = ["".join(chr(b) if 0x20 < b < 0x7F and b != 0x25 else f"%{b:02X}" for b in key) for key in HOSTILE]
    wait_until(lambda: ask_often() or set(shown) <= set(key_rows(page)), "the page lists them", 30)
    assert page.run("document.querySelectorAll('#keys script, #keys img, #events img').length") == 0
    page.run("document.querySelectorAll('#keys button').forEach(button => button.click())")
    wait_until(
        lambda: ask_often() or page.run("document.querySelectorAll('.why dl').length") >= len(HOSTILE),
        "each can be asked for by its name", 30,
    )  # fmt: skip
    assert page.run("document.title").startswith("Kiln")
    assert page.run("document.documentElement.scrollWidth") <= 1400


@pytest.mark.parametrize("width", WIDTHS)
@pytest.mark.parametrize("is_dark", [False, True], ids=["light", "dark"])
def test_it_fits(trio: Cluster, width: str, is_dark: bool, tmp_path: Path) -> None:
    with Page(tmp_path / "profile", *WIDTHS[width], is_dark=is_dark) as page:
        page.open(f"http://127.0.0.1:{trio.nodes[0].http_port}/")
        wait_until(lambda: text(page, "#sentence") == "All 3 nodes are serving.", "the page has asked the node", 60)
        assert page.run("document.documentElement.scrollWidth") <= WIDTHS[width][0], "nothing sticks out"
        ground = page.run("getComputedStyle(document.body).backgroundColor")
        brightness = sum(int(part) for part in ground[4:-1].split(",")) / 3
        assert (brightness < 60) == is_dark
        # Nothing that is shown is cut off within its card, and all that can be pressed can be reached.
        cut = """[...document.querySelectorAll('h1, h2, #sentence, #more, figcaption, .legend b')]
            .filter(part => part.scrollWidth > part.clientWidth + 1).map(part => part.textContent)"""
        assert page.run(cut) == []
        assert page.complaints == []
        if folder := os.environ.get("KILN_PICTURES"):
            page.picture(Path(folder) / f"{width}-{'dark' if is_dark else 'light'}.png")


@pytest.mark.parametrize("width", WIDTHS)
def test_every_paragraph_wraps_the_longest_key(trio: Cluster, width: str, tmp_path: Path) -> None:
    with Page(tmp_path / "profile", *WIDTHS[width]) as page:
        page.open(f"http://127.0.0.1:{trio.nodes[0].http_port}/")
        wait_until(lambda: text(page, "#updated"), "the page has asked the node", 60)
        # One script writes and measures, so that no update of the page comes in between.
        script = """document.querySelectorAll('p').forEach(part => { part.hidden = false; part.textContent = 'k'.repeat(250) });
            document.documentElement.scrollWidth"""
        assert page.run(script) <= WIDTHS[width][0]


def test_it_says_when_the_node_is_gone(tmp_path: Path) -> None:
    with Cluster([1]) as cluster, Page(tmp_path / "profile", 1400, 900) as page:
        page.open(f"http://127.0.0.1:{cluster.nodes[0].http_port}/")
        wait_until(lambda: text(page, "#sentence") == "The node is serving.", "the page has asked the node")
        cluster.nodes[0].kill()
        wait_until(lambda: (text(page, "#sentence") or "").startswith("This node has not answered"), "it notices")
        assert page.run("document.querySelector('#health').dataset.level") == "bad"
