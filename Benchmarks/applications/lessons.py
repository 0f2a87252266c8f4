"""Lets a new cluster learn how the applications' clients hash, as a cluster in production has done long ago."""

import itertools
import time
from collections.abc import Sequence

from common.report import progress

from .fleets import KilnFleet
from .traffic import Application

#: The number of new keys that each application reads in one step. The plays use too few keys to learn a ring from.
KEYS_PER_STEP = 600
STEP_SECONDS = 1.0
#: An application is followed once less than this share of its requests is forwarded.
FORWARDED_LIMIT = 0.05
TIMEOUT_SECONDS = 300.0


def teach(fleet: KilnFleet, applications: Sequence[Application]) -> None:
    """Sends reads of new keys through each application until the cluster follows all of them."""
    if not fleet.follows_clients():
        return
    began = time.monotonic()
    for step in itertools.count():
        next_step = time.monotonic() + STEP_SECONDS
        shares = {}
        for application in applications:
            fleet.take_counts()
            application.read_new_keys(step * KEYS_PER_STEP, KEYS_PER_STEP)
            requests, forwarded = fleet.take_counts()
            shares[application.name] = round(forwarded / max(1, requests), 3)
        if max(shares.values()) < FORWARDED_LIMIT:
            progress(f"the cluster follows all clients after {time.monotonic() - began:.0f} s; forwarded: {shares}")
            return
        if time.monotonic() > began + TIMEOUT_SECONDS:
            raise RuntimeError(f"the cluster does not follow all clients; forwarded: {shares}; {fleet.clients()}")
        fleet.allow_crossing()
        time.sleep(max(0.0, next_step - time.monotonic()))
