"""Percent, rate and time left of a job."""

from __future__ import annotations

from girginosvm.core.backup.transfer_rate import Transfer, TransferMeter
from girginosvm.core.errors import ErrorInfo


class Clock:
    now_ms = 0

    def wall_ms(self) -> int:
        return self.now_ms

    def monotonic_ms(self) -> int:
        return self.now_ms


def run(meter: TransferMeter, clock: Clock, seconds: int, rate: int, start: int = 0) -> None:
    for second in range(seconds + 1):
        clock.now_ms += 1000 if second else 0
        meter.record(start + second * rate, 100_000)


def test_the_rate_is_unknown_at_first():
    meter = TransferMeter(Clock())
    assert meter.read() is None
    meter.record(5, 0)
    assert (meter.read(), meter.read().percent) == (Transfer(5, 0), None)


def test_the_rate_is_that_of_the_last_half_minute():
    meter = TransferMeter(clock := Clock())
    run(meter, clock, 60, 1000)
    run(meter, clock, 40, 100, start=60_000)
    assert (meter.read(), meter.read().percent) == (Transfer(64_000, 100_000, 100, 360), 64)


def test_a_stalled_job_has_no_time_left():
    meter = TransferMeter(clock := Clock())
    run(meter, clock, 10, 1000)
    clock.now_ms += 31_000
    assert meter.read() == Transfer(10_000, 100_000, 0, None)


def test_a_lower_count_begins_a_new_measurement():
    meter = TransferMeter(clock := Clock())
    run(meter, clock, 10, 1000)
    run(meter, clock, 2, 10)
    assert meter.read() == Transfer(20, 100_000, 10, 9998)


def test_a_job_that_repeats_a_step_has_the_reason_and_no_time_left():
    meter, error = TransferMeter(clock := Clock()), ErrorInfo("destination-full", "destination nas is full")
    meter.retrying = error
    assert meter.read() == Transfer(0, 0, retrying=error)
    run(meter, clock, 10, 1000)
    assert meter.read() == Transfer(10_000, 100_000, retrying=error)
