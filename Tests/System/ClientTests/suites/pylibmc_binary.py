"""pylibmc by the binary protocol.

Arguments: HOST:PORT, and a user and a password where the server wants them.
"""

import sys

import pylibmc

from .tap import Checks

server, *login = sys.argv[1:]
options = dict(zip(("username", "password"), login, strict=False))
client = pylibmc.Client([server], binary=True, behaviors={"cas": True, "tcp_nodelay": True}, **options)
large = b"x" * 900_000
many = {f"m{i}": i for i in range(300)}

with Checks() as check:
    check("set", lambda: client.set("k", {"a": 1}, time=60), True)
    check("get", lambda: client.get("k"), {"a": 1})
    check("a miss", lambda: client.get("none"), None)
    check("add", lambda: (client.add("k", 1), client.add("new", 1)), (False, True))
    check("replace", lambda: client.replace("k", b"b"), True)
    check("replace of nothing", lambda: client.replace("none", 1), "NotFound")
    check("append and prepend", lambda: (client.append("k", b"c"), client.prepend("k", b"a")), (True, True))
    check("what they made", lambda: client.get("k"), b"abc")
    check("append to nothing", lambda: client.append("none", b"c"), False)
    check("set_multi", lambda: client.set_multi(many, key_prefix="p:"), [])
    check("get_multi", lambda: client.get_multi([*many, "none"], key_prefix="p:"), many)
    check("delete_multi", lambda: client.delete_multi(["m0", "m1"], key_prefix="p:"), True)
    check("the rest", lambda: len(client.get_multi(list(many), key_prefix="p:")), 298)
    unique = client.gets("k")[1]
    check("cas", lambda: client.cas("k", b"new", unique), True)
    check("an old cas", lambda: client.cas("k", b"x", unique), False)
    check("gets of nothing", lambda: client.gets("none"), (None, None))
    client.set("n", 10)
    check("incr and decr", lambda: (client.incr("n", 5), client.decr("n", 100)), (15, 0))
    check("incr of nothing", lambda: client.incr("none"), "NotFound")
    check("touch", lambda: (client.touch("k", 100), client.touch("none", 100)), (True, False))
    check("delete", lambda: (client.delete("k"), client.delete("k")), (True, False))
    check("a large value", lambda: client.set("large", large) and client.get("large") == large, True)
    check("a value too large", lambda: client.set("large", large * 3), "TooBig")
    check("after it", lambda: client.set("after", 1) and client.get("after"), 1)
    check("get_stats", lambda: "curr_items" in client.get_stats()[0][1], True)
    check("flush_all", lambda: (client.flush_all(), client.get("after")), (True, None))
    # The last: pylibmc gives the connection up over this answer.
    client.set("word", "word")
    check("incr of a word", lambda: client.incr("word"), "UnknownReadFailure")
