"""The Go package test/integration/python runs these tests, as the member of the team shop of a closed cluster."""

import os
import time
from collections.abc import Callable
from pathlib import Path

import pytest

import mezzo

TIMEOUT = 400  # seconds; only a failing test waits that long


@pytest.fixture
def client() -> mezzo.Client:
    return mezzo.Client()


@pytest.fixture
def image() -> str:
    return os.environ["TEST_IMAGE"]


def until(what: str, done: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not done():
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(0.5)


def lose_leader() -> None:
    """Asks the Go test to cut the leader's power, and returns when it has."""
    request = Path("lose-leader")
    request.touch()
    until("the leader has lost power", lambda: not request.exists())


def active(client: mezzo.Client, prefix: str) -> list[str]:
    """Returns the IDs of the tasks with a prefix that have not ended."""
    return [t["id"] for t in client.view_tasks(current=True)["items"] or [] if t["id"].startswith(prefix) and "ended" not in t]
