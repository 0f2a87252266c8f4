"""The libraries under test, and the verdict that each is expected to get."""

from collections.abc import Callable
from dataclasses import dataclass

from .cuts import FIRST_PIECE_BYTES
from .programs import Program, Programs

SAFE, UNSAFE = "safe", "unsafe"


@dataclass(frozen=True)
class Library:
    name: str
    expected: str
    program: Callable[[Programs], Program]
    transports: tuple[str, ...] = ("unix", "tcp")
    first_piece_bytes: int = FIRST_PIECE_BYTES


LIBRARIES = (
    Library("pymemcache", SAFE, lambda programs: programs.python("pymemcache")),
    Library("Django PyMemcacheCache", SAFE, lambda programs: programs.python("Django")),
    Library("kiln_near", SAFE, lambda programs: programs.python("kiln_near")),
    Library("python-memcached", SAFE, lambda programs: programs.python("python-memcached")),
    Library("oslo.cache", SAFE, lambda programs: programs.python("oslo.cache")),
    Library("pylibmc text", SAFE, lambda programs: programs.python("pylibmc")),
    Library("pylibmc binary", SAFE, lambda programs: programs.python("pylibmc:binary")),
    Library("python-binary-memcached", SAFE, lambda programs: programs.python("python-binary-memcached")),
    Library("emcache", SAFE, lambda programs: programs.python("emcache")),
    Library("memcachio", SAFE, lambda programs: programs.python("memcachio")),
    Library("php-memcached text", SAFE, lambda programs: programs.php("memcached")),
    Library("php-memcached binary", SAFE, lambda programs: programs.php("memcached:binary")),
    Library("pecl-memcache", SAFE, lambda programs: programs.php("memcache")),
    Library("MediaWiki", SAFE, Programs.mediawiki),
    Library("Dalli binary", SAFE, Programs.dalli),
    Library("Cache::Memcached", SAFE, lambda programs: programs.perl("Cache::Memcached")),
    Library("Cache::Memcached::Fast", SAFE, lambda programs: programs.perl("Cache::Memcached::Fast")),
    Library("gomemcache", SAFE, Programs.gomemcache),
    Library("spymemcached text", SAFE, lambda programs: programs.spymemcached("text"), ("tcp",)),
    Library("spymemcached binary", SAFE, lambda programs: programs.spymemcached("binary"), ("tcp",)),
    # The control shows that the test can fail: this library takes a single byte for a whole reply.
    Library(
        "Cache::Memcached one-byte control",
        UNSAFE,
        lambda programs: programs.perl("Cache::Memcached"),
        first_piece_bytes=1,
    ),
)
