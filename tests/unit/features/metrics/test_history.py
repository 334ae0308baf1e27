"""The files with the past load, the rates between samples, and the text for Prometheus."""

from msgspec.structs import replace

from girginosvm.core.host.vm_types import Counters
from girginosvm.features.metrics import history_files
from girginosvm.features.metrics.prometheus import format_metrics
from girginosvm.features.metrics.requests import Load
from girginosvm.features.metrics.sampler import load_between

NOW_S = 1_800_000_000
IDLE = Counters(**dict.fromkeys(Counters.__struct_fields__, 0) | {"cpus": 4})


def test_steps_have_averages_and_gaps(tmp_path):
    for age_s, percent in ((120, 10), (100, 30), (0, 80)):
        history_files.append(tmp_path / "vm", NOW_S + 120 - age_s, Load(percent, 0, 0, 0, 0, 0))
    assert history_files.read(tmp_path / "vm", NOW_S + 120, "hour").cpu_percent[-4:] == [None, 20, None, 80]
    month = history_files.read(tmp_path / "vm", NOW_S + 120, "month")
    assert (month.cpu_percent[-1], month.times[-1] - month.times[0]) == (40, 30 * 86_400 - 3600)


def test_file_does_not_grow_and_shows_nothing_old(tmp_path):
    for hour in range(1000):
        history_files.append(tmp_path / "vm", NOW_S + 3600 * hour, Load(1, 0, 0, 0, 0, 0))
    assert (tmp_path / "vm").stat().st_size < 30_000
    assert set(history_files.read(tmp_path / "vm", NOW_S + 3600 * 1720, "month").cpu_percent) == {None}


def test_damaged_file_is_a_gap_and_is_used_again(tmp_path):
    (tmp_path / "vm").write_bytes(b"\xff" * 1001)
    history_files.append(tmp_path / "vm", NOW_S, Load(5, 0, 0, 0, 0, 0))
    assert history_files.read(tmp_path / "vm", NOW_S, "hour").cpu_percent == [None] * 59 + [5]


def test_rates_are_per_second_and_missing_after_restart():
    busy = replace(IDLE, cpu_ns=20 * 10**9, sent_bytes=5000, memory_used_bytes=7)
    assert load_between(IDLE, busy, 10) == Load(50, 7, 0, 0, 0, 500)
    assert load_between(busy, IDLE, 10) is None


def test_text_of_users_stays_inside_its_label():
    parts = format_metrics("vm", [({"project": 'a"} 1\n\\'}, replace(IDLE, cpu_ns=1_500_000_000))])
    assert 'girginosvm_vm_cpu_seconds_total{project="a\\"} 1\\n\\\\"} 1.5' in "".join(parts).splitlines()
