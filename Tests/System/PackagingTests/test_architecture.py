"""ARCHITECTURE.md stays short, and it and the tables of docs/internals name only code that exists."""

import re
from collections import defaultdict
from functools import cache

import pytest

from blackbox.servers import REPOSITORY

PAGES = ["ARCHITECTURE.md", *(f"docs/internals/{name}.md" for name in ("map", "terms", "threads", "waiting"))]
# Words of the protocol and of the system, which are spelled like Swift names.
PROTOCOL_WORDS = {"get", "set", "stats", "refresh_certs", "STORED", "NOT_STORED"}
SYSTEM_WORDS = {"recv", "sendmsg", "boot_id", "libkilnnear"}

TYPE = r"(?:struct|class|enum|protocol|actor|typealias|extension)"
TOP_LEVEL_TYPE = re.compile(rf"(?ms)^(?:[@\w]+ )*{TYPE} (\w+)[^{{=]*\{{$(.*?)^\}}")
DECLARATION = re.compile(rf"\b(?:{TYPE}|func|var|let|case) (\w+)")


@cache
def paths() -> list[str]:
    """Returns the entries of the repository's root, and all files and folders of the sources and tests."""
    found = [*REPOSITORY.glob("*"), *REPOSITORY.glob("Sources/**/*"), *REPOSITORY.glob("Tests/Unit/**/*")]
    return [f"/{path.relative_to(REPOSITORY)}" for path in found]


@cache
def declarations() -> dict[str, set[str]]:
    """Returns the names that each Swift type declares. The key "" has all names, with modules and C functions."""
    names = defaultdict(set)
    names[""] = {folder.name for pattern in ("Sources/*", "Sources/*/*") for folder in REPOSITORY.glob(pattern)}
    for file in REPOSITORY.glob("Sources/**/*.swift"):
        code = re.sub(r"//.*", "", file.read_text())
        names[""].update(DECLARATION.findall(code))
        for name, body in TOP_LEVEL_TYPE.findall(code):
            names[name].update(DECLARATION.findall(body))
    for header in REPOSITORY.glob("Sources/Clients/*/include/*.h"):
        names[""].update(re.findall(r"(?m)^\w[\w *]*\b(\w+)\(", header.read_text()))
    return dict(names)


def missing(text: str) -> list[str]:
    """Returns the paths and names between backticks, and the linked Swift files, that do not exist."""

    def exists(name: str) -> bool:
        if "/" in name or name.endswith(".swift"):
            return any(path.endswith(f"/{name.rstrip('/')}") for path in paths())
        owner, _, member = name.rpartition(".")
        return member in declarations().get(owner, ())

    quoted = re.findall(r"`([^`\n]+)`", re.sub(r"(?s)```.*?```", "", text))
    linked = re.findall(r"[\[(]([\w/+]+\.swift)[\])]", text)
    names = [name for name in quoted + linked if re.fullmatch(r"\w[\w/+.]*", name)]
    return [name for name in names if name not in PROTOCOL_WORDS | SYSTEM_WORDS and not exists(name)]


@pytest.mark.parametrize("page", PAGES)
def test_a_page_names_only_code_that_exists(page: str) -> None:
    assert missing((REPOSITORY / page).read_text()) == []


@pytest.mark.parametrize(
    "name", ["Routing/Nowhere", "Placement/DataLoop.swift", "NoSuchType", "noSuchFunction", "ServeGate.parseFrames"]
)
def test_a_wrong_name_is_found(name: str) -> None:
    assert missing(f"`DataLoop.parseFrames` calls `{name}` for `kiln bench`.") == [name]


def test_the_architecture_is_short_and_mostly_prose() -> None:
    text = (REPOSITORY / "ARCHITECTURE.md").read_text()
    words = len(text.split())
    in_tables = sum(len(line.split()) for line in text.splitlines() if line.startswith("|"))
    assert words <= 2500
    assert in_tables <= words / 3


def test_the_core_has_at_most_twelve_files() -> None:
    core = (REPOSITORY / "ARCHITECTURE.md").read_text().split("\n## The core\n")[1].split("\n## ")[0]
    assert 0 < len(re.findall(r"\.swift\)", core)) <= 12
