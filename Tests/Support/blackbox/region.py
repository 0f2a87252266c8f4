"""Memory that a node shares with programs: a slow reader that goes by ``near_layout.h`` and by nothing of the node's."""

import array
import contextlib
import ctypes
import mmap
import os
import re
import socket
import struct
import time
from pathlib import Path
from typing import NamedTuple

from .waiting import wait_until

_HEADER = Path(__file__).resolve().parents[3] / "Sources/Clients/CNear/include/near_layout.h"
_XXHASH = ctypes.CDLL("libxxhash.so.0")
_XXHASH.XXH3_64bits.restype = ctypes.c_uint64
_XXHASH.XXH3_64bits.argtypes = [ctypes.c_char_p, ctypes.c_size_t]
_WORD = (1 << 64) - 1


def _constants() -> dict[str, int]:
    """The numbers in the header, by their names without ``NEAR_``."""
    found: dict[str, int] = {}
    for name, text in re.findall(r"\bNEAR_(\w+) = ([^,}]+)[,}]", _HEADER.read_text()):
        text = re.sub(r"NEAR_(\w+)", lambda match: str(found[match[1]]), text)
        found[name] = eval(text, {"__builtins__": {}})  # noqa: S307 - sums and shifts of our own header
    return found


C = _constants()


class Found(NamedTuple):
    """What a region has for a key."""

    value: bytes
    flags: int
    cas: int
    #: The bits `KIND_MISS` and `KIND_BINARY_KEY`.
    kind: int


class Client:
    """A client at a node's unix socket."""

    def __init__(self, path: Path, login: bytes = b""):
        self.socket = socket.socket(socket.AF_UNIX)
        self.socket.settimeout(20)
        # A near node refuses connections until it can serve.
        wait_until(lambda: self._connect(path), f"{path} accepts connections", 30)
        if login:
            assert self.ask(b"set login 0 0 %d\r\n%s\r\n" % (len(login), login)) == b"STORED\r\n"

    def _connect(self, path: Path) -> bool:
        try:
            self.socket.connect(str(path))
        except ConnectionRefusedError:
            return False
        return True

    def ask(self, request: bytes, end: bytes = b"\r\n") -> bytes:
        self.socket.sendall(request)
        reply = b""
        while not reply.endswith(end):
            part = self.socket.recv(1 << 16)
            if not part:
                raise ConnectionResetError(f"closed after {reply!r}")
            reply += part
        return reply

    def get(self, key: str) -> bytes:
        return self.ask(f"get {key}\r\n".encode(), b"END\r\n")

    def is_closed(self) -> bool:
        """Whether the node has hung up."""
        self.socket.setblocking(False)
        try:
            return self.socket.recv(1) == b""
        except BlockingIOError:
            return False
        except ConnectionError:
            return True
        finally:
            self.socket.settimeout(20)

    def ask_region(self) -> tuple[bytes, list[int]]:
        """The line that answers ``kiln region``, and the descriptors that came with it."""
        self.socket.sendall(b"kiln region\r\n")
        files = array.array("i")
        line, ancillary, _, _ = self.socket.recvmsg(200, socket.CMSG_LEN(4 * files.itemsize))
        for level, kind, data in ancillary:
            assert (level, kind) == (socket.SOL_SOCKET, socket.SCM_RIGHTS)
            files.frombytes(data[: len(data) - len(data) % files.itemsize])
        return line, list(files)

    def region(self) -> "Region":
        line, files = self.ask_region()
        return Region(line, files)

    def close(self) -> None:
        self.socket.close()

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Region:
    """A region as a program sees it."""

    def __init__(self, line: bytes, files: list[int]):
        match = re.fullmatch(rb"REGION (\d+) (\d+) (\d+)\r\n", line)
        assert match, line
        layout, size, counts_size = map(int, match.groups())
        assert layout == C["LAYOUT"]
        self.files = files
        self._map = mmap.mmap(files[0], size, mmap.MAP_SHARED, mmap.PROT_READ)
        self._counts = mmap.mmap(files[1], counts_size)
        assert self._map[:8] == b"KILNNEAR"
        assert self.word(C["AT_BYTES"]) == size
        (self._parts,) = struct.unpack_from("<I", self._map, C["AT_PARTS"])

    def word(self, place: int) -> int:
        return struct.unpack_from("<Q", self._map, place)[0]

    @property
    def is_open(self) -> bool:
        return self.word(C["AT_STATE"]) == C["OPEN"]

    def get(self, key: str, reads: int = 0) -> Found | None:
        """What may be served for a key at this moment; ``reads`` are told to the node."""
        text = key.encode()
        hashed = _XXHASH.XXH3_64bits(text, len(text))
        product = (hashed ^ self.word(C["AT_SECRET"])) * 0x9E3779B97F4A7C15
        mixed = (product >> 64) ^ (product & _WORD)
        part = (mixed >> 32 & 0xFFFF) & (self._parts - 1)
        start = self.word(C["AT_FIRST_PART"]) + part * self.word(C["AT_PART_BYTES"])
        buckets = self.word(C["AT_BUCKETS"])
        number = (mixed & 0xFFFFFFFF) & (buckets - 1)
        bucket = start + number * C["BUCKET_BYTES"]
        for _ in range(16):
            count = self.word(bucket)
            found = self._find(text, hashed, mixed >> 48 or 1, bucket, start + self.word(C["AT_LOG"]))
            if self.word(bucket) != count:
                continue
            if found is None:
                return None
            slot, session, cell, expiry, item = found
            now = time.clock_gettime_ns(time.CLOCK_BOOTTIME)
            lease = C["HEADER_BYTES"] + cell * C["CELL_BYTES"]
            if now >= self.word(lease + C["CELL_END"]) or self.word(lease + C["CELL_SESSION"]) != session:
                return None
            if now >= expiry:
                return None
            self._tell(hashed, C["COUNTS_SEEN"] + (part * buckets + number) * 8 + slot, reads)
            return item
        return None

    def _find(
        self, key: bytes, hashed: int, tag: int, bucket: int, log: int
    ) -> tuple[int, int, int, int, Found] | None:
        for slot in range(C["BUCKET_WORDS"]):
            word = self.word(bucket + 8 + 8 * slot)
            item = log + (word & 0xFFFFFFFFFFFF) * 8
            if word >> 48 != tag or self.word(item + C["ITEM_HASH"]) != hashed:
                continue
            about, size = self.word(item + C["ITEM_ABOUT"]), self.word(item + C["ITEM_VALUE_BYTES"])
            at = item + C["ITEM_BYTES"]
            if self._map[at : at + (about & 0xFF)] != key:
                continue
            at += (len(key) + 7) // 8 * 8
            kept = Found(self._map[at : at + size], about >> 32, self.word(item + C["ITEM_CAS"]), about >> 8 & 0xFF)
            session, expiry = self.word(item + C["ITEM_SESSION"]), self.word(item + C["ITEM_EXPIRY"])
            return slot, session, about >> 16 & 0xFFFF, expiry, kept
        return None

    def _tell(self, hashed: int, seen: int, reads: int) -> None:
        self._counts[seen] = min(self._counts[seen] + 1, C["SEEN_MOST"])
        for _ in range(reads):
            (tail,) = struct.unpack_from("<Q", self._counts, C["COUNTS_TAIL"])
            place = C["COUNTS_RING"] + tail % C["RING_ENTRIES"] * 8
            struct.pack_into("<Q", self._counts, place, hashed)
            struct.pack_into("<Q", self._counts, C["COUNTS_TAIL"], tail + 1)

    def scribble(self, data: bytes) -> None:
        """Fills the counts with rubbish."""
        size = len(self._counts)
        self._counts[:] = (data * (size // len(data) + 1))[:size]

    def close(self) -> None:
        self._map.close()
        self._counts.close()
        for file in self.files:
            with contextlib.suppress(OSError):
                os.close(file)
