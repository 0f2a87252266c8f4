"""A flush of a prefix costs near nodes only the copies with that prefix."""

from contextlib import ExitStack

from blackbox.cluster import Cluster
from blackbox.guests import PATIENCE_SECONDS, Guest, SecureCluster, key_of_each_owner
from blackbox.pausing import pause
from blackbox.waiting import wait_until


def test_a_flush_spares_other_applications_and_other_prefixes(tmp_path):
    accounts = {"shop": "prefix=shop:", "blog": "prefix=blog:"}
    with SecureCluster(tmp_path, 2, accounts) as cluster, ExitStack() as stack:
        shop, blog = (stack.enter_context(cluster.guest(name)) for name in accounts)
        products, posts, pages = (key_of_each_owner(cluster, start) for start in ("shop:", "blog:post", "blog:page"))
        held = [(shop, key) for key in products] + [(blog, key) for key in posts + pages]

        def spares_the_rest():
            for guest, key in held:
                guest.hold(guest, key, b"1")
            blog.verb("flush blog:post*")
            assert [blog.copy(key) for key in posts] == [blog.get(key) for key in posts] == [None] * len(posts)
            return all(guest.copy(key) == b"1" for guest, key in held if key not in posts)

        # A near node that gets no CPU for half a second loses its copies, with or without a flush.
        wait_until(spares_the_rest, "the other copies stay", PATIENCE_SECONDS)


def test_a_flush_outwaits_a_stopped_near_node():
    with Cluster([1]) as cluster, Guest(cluster.nodes[0].name) as guest:
        guest.hold(guest, "blog:1", b"1")
        pause(guest.process)
        cluster.nodes[0].verb("flush blog:*")
        assert guest.copy("blog:1") is None
