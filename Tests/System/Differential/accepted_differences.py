"""Every difference from a live memcached that is meant, one entry each, with the reason.

A difference that no entry explains fails the differential run. Each entry has an example that a
test runs on both servers: an entry whose example shows no difference is stale and fails too.

The reference is memcached 1.6.45, the live peer Debian's 1.6.18. Group ``older``: where the two
differ, and Kiln does as 1.6.45. Group ``newer``: the other way round, what 1.6.45 no longer takes.
Group ``kiln``: Kiln's own deviations, from docs/reference/protocol-deviations.md.
"""

from collections.abc import Callable
from dataclasses import dataclass

from normalise import Reply
from program import Step


@dataclass(frozen=True)
class AcceptedDifference:
    """One meant difference. ``matches`` gets the request and both replies, memcached's first."""

    name: str
    group: str
    reason: str
    example: bytes
    matches: Callable[[bytes, Reply, Reply], bool]

    def concerns(self, version: tuple[int, ...]) -> bool:
        """Returns true if that version of memcached differs from Kiln in it."""
        return self.group != ("older" if version >= NEWEST else "newer")


#: The reference.
NEWEST = (1, 6, 45)


def _first_line(request: bytes) -> bytes:
    return request.split(b"\n", 1)[0].rstrip(b"\r")


def _is_storage(request: bytes) -> bool:
    verb = request.split(b" ", 1)[0].rstrip(b"\r\n")
    return verb in (b"set", b"add", b"replace", b"append", b"prepend", b"cas", b"ms", b"setx")


def _is_refusal(reply: Reply) -> bool:
    """One line that says no."""
    return len(reply) == 1 and reply[0][0] in (b"ERROR", b"CLIENT_ERROR", b"ERROR:", b"SERVER_ERROR:")


def _runs_block_as_commands(request: bytes, reference: Reply, kiln: Reply) -> bool:
    """memcached answers the refused line, then the block as if it were commands."""
    return (
        _is_storage(request)
        and _is_refusal(kiln[:1])
        and kiln[1:] in ([], [(b"unfinished", b"<closed>")])
        and all(_is_refusal([line]) for line in reference)
    )


def _wraps_remaining_time(request: bytes, reference: Reply, kiln: Reply) -> bool:
    """The same replies but for a `t` that is negative, printed as if it were unsigned."""
    wrapped = [token for token in reference[0] if getattr(token, "name", b"") == b"t" and token.value > 1 << 31]
    ended = [token for token in kiln[0] if getattr(token, "name", b"") == b"t" and token.value in (0, -1)]
    return len(wrapped) == len(ended) == 1 and reference[1:] == kiln[1:]


def _is_meta_with_flag(request: bytes, verb: bytes, letters: bytes) -> bool:
    words = _first_line(request).split()
    return bool(words) and words[0] == verb and any(word[:1] in letters for word in words[2:] if word)


def _shows_other_end(reference: Reply, kiln: Reply) -> bool:
    """`me` lines that are the same but for the sign of the time that is left."""
    left, right = reference[0], kiln[0]
    return len(left) == len(right) and all(
        a == b
        or getattr(a, "name", b"") == b"la"
        or (getattr(a, "name", b"") == b"exp" and abs(a.value + b.value) <= 1)
        for a, b in zip(left, right, strict=True)
    )


ACCEPTED: list[AcceptedDifference] = [
    AcceptedDifference(
        "words of refusals",
        "older",
        "1.6.18 has ERROR for known commands with too few words, and other texts for errors of meta flags; "
        "those of 1.6.45 are recorded.",
        b"get\r\n",
        lambda request, reference, kiln: _is_refusal(reference) and _is_refusal(kiln),
    ),
    AcceptedDifference(
        "gat without a key",
        "older",
        "1.6.18 has an END for it.",
        b"gat 100\r\n",
        lambda request, reference, kiln: request.startswith(b"gat") and reference == [(b"END",)] and _is_refusal(kiln),
    ),
    AcceptedDifference(
        "further words",
        "older",
        "1.6.18 refuses a line with a word too many.",
        b"delete nosuchkey 5\r\n",
        lambda request, reference, kiln: (
            request.startswith((b"delete ", b"touch ", b"incr ", b"decr ", b"verbosity "))
            and len(_first_line(request).split()) > 2
            and _is_refusal(reference)
            and not _is_refusal(kiln)
        ),
    ),
    AcceptedDifference(
        "numbers that wrap",
        "older",
        "1.6.18 takes what has more than 32 bits, or a sign, and wraps it.",
        b"set t 0 0 1\r\nx\r\ntouch t 4102444800\r\n",
        lambda request, reference, kiln: request.startswith(b"set t 0 0 1") and _is_refusal(kiln[1:]),
    ),
    AcceptedDifference(
        "NUL in a key",
        "older",
        "1.6.18 reads no further than a NUL byte.",
        b"set z 0 0 1\r\nx\r\nget z\0y\r\n",
        lambda request, reference, kiln: b"\0" in request and kiln == [(b"STORED",), (b"END",)],
    ),
    AcceptedDifference(
        "quiet creation",
        "older",
        "ma with q says nothing when it creates its number.",
        b"ma q1 q N0\r\nmn\r\n",
        lambda request, reference, kiln: kiln == [(b"MN",)] and reference == [(b"HD",), (b"MN",)],
    ),
    AcceptedDifference(
        "sign of exp",
        "older",
        "me shows the seconds left; in 1.6.18 they are negative.",
        b"set e 0 100 1\r\nx\r\nme e\r\n",
        lambda request, reference, kiln: (
            reference[-1][0] == b"ME" and kiln[-1][0] == b"ME" and _shows_other_end(reference[-1:], kiln[-1:])
        ),
    ),
    AcceptedDifference(
        "OK before dumps",
        "older",
        "Dumps begin with OK and show the flags.",
        b"lru_crawler metadump all\r\n",
        lambda request, reference, kiln: request.startswith(b"lru_crawler metadump") and kiln[0] == (b"OK",),
    ),
    AcceptedDifference(
        "leading spaces and bget",
        "newer",
        "1.6.45 no longer takes a line that begins with a space, or `bget`.",
        b" get a\r\n",
        lambda request, reference, kiln: request.startswith((b" ", b"bget")) and reference == [(b"ERROR",)],
    ),
    AcceptedDifference(
        "an empty line",
        "newer",
        "1.6.45 sends an empty line behind the refusal of a long key.",
        b"get " + b"x" * 251 + b"\r\n",
        lambda request, reference, kiln: request.startswith((b"get", b"gat")) and reference == [*kiln, (b"",)],
    ),
    AcceptedDifference(
        "base64 of me",
        "newer",
        "1.6.45 sees the b of me only where another word follows.",
        b"set m 0 0 1\r\nx\r\nme bQ== b\r\n",
        lambda request, reference, kiln: b"me " in request and reference[-1] == (b"EN",) and kiln[-1][0] == b"ME",
    ),
    AcceptedDifference(
        "explicit CAS",
        "older",
        "E(token) sets an item's CAS number; 1.6.18 does not know the flag.",
        b"ms a 1 E99 c\r\nx\r\n",
        lambda request, reference, kiln: (
            reference[0][0] == b"CLIENT_ERROR"
            and any(word[:1] == b"E" for word in _first_line(request).split()[2:])
            and kiln[0][0] == b"HD"
        ),
    ),
    AcceptedDifference(
        "md x",
        "older",
        "x removes the value and keeps the item; 1.6.18 does not know the flag.",
        b"md a x\r\n",
        lambda request, reference, kiln: (
            _is_meta_with_flag(request, b"md", b"x")
            and reference[0][0] == b"CLIENT_ERROR"
            and kiln[0][0] in (b"HD", b"NF")
        ),
    ),
    AcceptedDifference(
        "append vivifies",
        "older",
        "ms with MA or MP and N creates an absent item; 1.6.18 ignores N there.",
        b"ms absent 1 MA N30\r\nx\r\n",
        lambda request, reference, kiln: (
            _is_meta_with_flag(request, b"ms", b"N") and reference[0][0] == b"NS" and kiln[0][0] == b"HD"
        ),
    ),
    AcceptedDifference(
        "mgdump",
        "older",
        "lru_crawler mgdump came after 1.6.18.",
        b"lru_crawler mgdump all\r\n",
        lambda request, reference, kiln: (
            request.startswith(b"lru_crawler mgdump") and reference == [(b"ERROR",)] and kiln[-1] == (b"EN",)
        ),
    ),
    AcceptedDifference(
        "blocks are never commands",
        "kiln",
        "memcached reads the block of some refused lines, or the rest of one that is too long, as commands; "
        "Kiln swallows the block where its length is certain, and closes otherwise.",
        b"set a 0 0 2\r\nhello\r\n",
        _runs_block_as_commands,
    ),
    AcceptedDifference(
        "stubs are a miss",
        "kiln",
        "A fill lease's stub is a miss to classic commands; memcached shows an empty value.",
        b"mg stub N30\r\nget stub\r\n",
        lambda request, reference, kiln: (
            request.startswith(b"mg stub N") and kiln[-1] == (b"END",) and (b"VALUE", b"stub", b"0", b"0") in reference
        ),
    ),
    AcceptedDifference(
        "time left of the dead",
        "kiln",
        "For an item that a negative T ended just now memcached prints its "
        "negative remaining time as an unsigned number.",
        b"set t 0 0 1\r\nx\r\nmn\r\nmg t T-1 t\r\n",
        lambda request, reference, kiln: _wraps_remaining_time(request, reference[-1:], kiln[-1:]),
    ),
    AcceptedDifference(
        "ma T keeps its promise",
        "kiln",
        "Where ma makes the number longer, memcached gives the new TTL to the item that it has just replaced.",
        b"set m 0 500 1\r\n9\r\nma m D1 T1000\r\nmg m t\r\n",
        lambda request, reference, kiln: (
            request.startswith(b"set m 0 500") and reference[:-1] == kiln[:-1] and reference[-1] != kiln[-1]
        ),
    ),
    AcceptedDifference(
        "slab tuning",
        "kiln",
        "There are no slab classes: tuning commands are accepted without effect.",
        b"slabs reassign 1 2\r\n",
        lambda request, reference, kiln: (
            request.startswith((b"slabs ", b"lru ")) and kiln == [(b"OK",)] and reference != [(b"ERROR",)]
        ),
    ),
]


def explanation(step: Step, reference: Reply, kiln: Reply, version: tuple[int, ...]) -> AcceptedDifference | None:
    """The entry that explains a difference from memcached of that version, if one does."""
    if not reference or not kiln:
        return None
    for entry in ACCEPTED:
        if entry.concerns(version) and entry.matches(step.request, reference, kiln):
            return entry
    return None
