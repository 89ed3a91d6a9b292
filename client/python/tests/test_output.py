"""Checks that a part of a task's output is never taken for the whole."""

import pytest

import mezzo
from mezzo import api
from mezzo.client import read_log

LOST: api.WebLogEvent = {"end": True, "lost": "full disk"}
REMOVED: list[api.WebLogEvent] = [{"text": "o\nthree\n", "skipped": True}, {"end": True, "removed": True}]


@pytest.mark.parametrize("events", [[{"text": "three\n", "gap": True}, {"end": True}], [{"text": "three\n"}, LOST], REMOVED])
def test_missing_output_raises(events: list[api.WebLogEvent]) -> None:
    with pytest.raises(mezzo.Incomplete) as raised:
        read_log(events)
    assert raised.value.text.endswith("three\n")


def test_tail_of_what_is_left() -> None:
    assert read_log(REMOVED, tail=1).endswith("three\n")
    with pytest.raises(mezzo.Incomplete):
        read_log(REMOVED, tail=2)
