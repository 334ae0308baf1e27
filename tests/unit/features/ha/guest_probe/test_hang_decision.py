"""When a series of probes means that a guest hangs."""

import pytest

from girginosvm.core.host.probe_types import GuestActivity
from girginosvm.features.ha.guest_probe import decision

MINUTE = "-" * decision.MAX_MISSES


def states(rounds: str) -> list[str]:
    """Return the state after each round: + answer, - silence, r rest, b boot, ? not read; f, d, m: other activity."""
    watch, counters, result = decision.Watch(), dict.fromkeys("fdm", 0), []
    for letter in rounds:
        counters[letter] = counters.get(letter, 0) + 1
        activity = GuestActivity(sent_frames=counters["f"], disk_requests=counters["d"], memory_report_s=counters["m"])
        others = {"+": decision.after_answer(watch), "r": decision.after_rest(watch), "b": decision.after_boot()}
        watch = others.get(letter) or decision.after_miss(watch, None if letter == "?" else activity)
        result.append(watch.state)
    return result


@pytest.mark.parametrize("before", ["+", "--+", "+r", "+b--+", "+b+++", "+" + "f" * 50 + "+"])
def test_guest_hangs_after_a_full_minute_of_silence(before: str) -> None:
    *earlier, last = states(before + "-" + MINUTE)
    assert last == "hung"
    assert "hung" not in earlier


@pytest.mark.parametrize("sign", "+fdmr?")
def test_any_sign_of_life_or_doubt_within_a_minute_prevents_a_reset(sign: str) -> None:
    assert "hung" not in states("+" + (MINUTE[1:] + sign) * 10)


@pytest.mark.parametrize("before", ["", "+b", "+b+", "+b++", "+brr++", "+" + MINUTE + "b"])
def test_guest_that_has_not_answered_since_its_boot_never_hangs(before: str) -> None:
    assert set(states(before + MINUTE * 10)[len(before) :]) == {"waiting"}


def test_working_guest_without_answers_is_unanswered_until_it_answers_again() -> None:
    assert states("+" + "f" * 13 + "+")[-3:] == ["answering", "unanswered", "answering"]
