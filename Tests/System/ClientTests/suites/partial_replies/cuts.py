"""The ways in which a reply is cut into pieces."""

from dataclasses import dataclass
from enum import Enum

BINARY_RESPONSE = b"\x81"
#: The bytes that a node sends early, as in Sources/Core/Routing/Recovery/SlowReply.swift.
EARLY_TEXT = {"set": b"STORE", "delete": b"NOT_FOUN"}
EARLY_BINARY = {"set": b"\x81\x01\0\0\0\0", "delete": b"\x81\x04\0\0\0\0"}
#: The size of a node's first piece. Each later piece is one byte.
FIRST_PIECE_BYTES = 2


class Ending(Enum):
    """What follows the early pieces."""

    COMPLETED = "completed"
    BROKEN_OFF = "broken off"
    DELAYED = "completed after the timeout"
    #: A client that discards unread input before each command passes DELAYED, but not this.
    OVERTAKEN = "completed after the next command"


@dataclass(frozen=True)
class Cut:
    verb: str
    ending: Ending
    sends_all_pieces: bool
    first_piece_bytes: int

    @property
    def needs_timeout(self) -> bool:
        return self.ending in (Ending.DELAYED, Ending.OVERTAKEN)

    def split(self, reply: bytes) -> tuple[list[bytes], bytes]:
        """Returns the early pieces of a reply, and its rest."""
        early = (EARLY_BINARY if reply.startswith(BINARY_RESPONSE) else EARLY_TEXT)[self.verb]
        assert reply.startswith(early), f"the reply to {self.verb} is {reply!r}"
        pieces = [early[: self.first_piece_bytes]]
        if self.sends_all_pieces:
            pieces += [bytes([byte]) for byte in early[self.first_piece_bytes :]]
        return pieces, reply[sum(map(len, pieces)) :]

    def __str__(self) -> str:
        return f"{self.verb}, {'all pieces' if self.sends_all_pieces else 'first piece'}, {self.ending.value}"


def all_cuts(first_piece_bytes: int) -> list[Cut]:
    return [
        Cut(verb, ending, sends_all_pieces, first_piece_bytes)
        for ending in Ending
        for verb in EARLY_TEXT
        for sends_all_pieces in (False, True)
        if sends_all_pieces or ending is not Ending.COMPLETED
    ]
