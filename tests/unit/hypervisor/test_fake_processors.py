"""The processor that a fake host offers agrees with its facts, as on a real host."""

import json
from pathlib import Path

import pytest

from girginosvm.hypervisor.fake.processors import host_processor
from girginosvm.hypervisor.fake.state import FakeHostState


@pytest.mark.parametrize(
    ("sections", "expected"),
    [
        ({}, ("Intel", "tcg")),
        ({"facts": {"cpu_model": "AMD EPYC 7282 16-Core Processor", "acceleration": "kvm"}}, ("AMD", "kvm")),
        ({"facts": {"cpu_model": "AMD EPYC"}, "processor": {"vendor": "Hygon"}}, ("Hygon", "tcg")),
    ],
)
def test_vendor_and_acceleration_follow_the_facts(sections: object, expected: tuple[str, str], tmp_path: Path) -> None:
    (tmp_path / "host.json").write_text(json.dumps(sections))
    processor = host_processor(FakeHostState(tmp_path / "host.json"))
    assert (processor.vendor, processor.acceleration) == expected
