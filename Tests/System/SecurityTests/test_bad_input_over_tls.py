"""Hostile input over TLS: tests of BadInput, run against this folder's server.

Two more wait for long, and try both ways at once where they are: for who reads nothing, and for who ends no command.
"""

from test_corpus import (  # noqa: F401
    test_half_commands_then_close,
    test_lease_winners_that_vanish,
    test_no_udp_socket,
    test_pipelined_sets_in_single_bytes,
    test_replay,
)
from test_memory import (  # noqa: F401
    many_files,
    test_a_million_malformed_meta_commands,
    test_idle_connections,
    test_one_key_a_million_times,
    test_prefix_statistics_are_bounded,
    test_unterminated_get_of_32_megabytes,
    test_who_reads_nothing_before_the_whole_line_is_sent,
)
from test_patience import (  # noqa: F401
    test_a_client_that_makes_nothing_but_errors_is_closed,
    test_one_address_has_its_share_of_connections,
)
from test_slow_clients import (  # noqa: F401
    test_connection_limit,
    test_endless_errors_starve_nobody,
    test_few_files_from_the_start,
    test_halves_of_commands,
    test_no_file_left,
    test_readers_that_never_read,
    test_slow_readers_slow_nobody,
    test_unfinished_upload_is_forgotten,
    test_unread_dumps,
    test_unread_small_replies,
    test_values_kept_by_lazy_readers,
    test_values_that_do_not_come,
)
