"""What a release has offered stays: routes, fields, commands, flags, exit codes, settings and error codes.

``make golden`` shows each change of these, and accepts it. It does not write ``tests/golden/interface/``, which has the
interface of each release from 0.3.0 on.
"""

import json
import lzma

import pytest

from tests.support.old_release import RELEASES
from tests.support.public_interface import REQUIRED, Interface, log_commands, present_interface
from tests.support.released_files import GOLDEN

RECORDED = sorted(path.name.removesuffix(".json.xz") for path in (GOLDEN / "interface").iterdir())


@pytest.fixture(scope="module")
def present() -> Interface:
    return present_interface()


def released_interface(release: str) -> Interface:
    recorded = json.loads(lzma.decompress((GOLDEN / f"interface/{release}.json.xz").read_bytes()))
    return {subject: set(parts) for subject, parts in recorded.items()}


def broken_promises(old: Interface, new: Interface) -> list[str]:
    """Return what is gone, and what a request must have that it did not need before."""
    broken = [f"{subject}: gone" for subject in old if subject not in new]
    for subject in old.keys() & new.keys():
        broken += [f"{subject}: {part} is gone" for part in old[subject] - new[subject] if not is_demand(part)]
        broken += [f"{subject}: {part} is new" for part in new[subject] - old[subject] if is_demand(part)]
    return sorted(broken)


def is_demand(part: str) -> bool:
    return part.startswith(REQUIRED)


@pytest.mark.parametrize("release", RECORDED)
def test_interface_of_a_release_is_still_there(release: str, present: Interface) -> None:
    released = {subject: parts for subject, parts in released_interface(release).items() if subject[:4] != "log "}
    assert broken_promises(released, present) == []


@pytest.mark.parametrize("release", RECORDED)
def test_released_level_has_the_commands_of_its_release(release: str) -> None:
    """A node of that release could not apply another command, version or field."""
    released = {subject: parts for subject, parts in released_interface(release).items() if subject[:4] == "log "}
    assert log_commands(RELEASES[release].level) == released, "give the change the level of the next release"


def test_losses_and_new_demands_are_found_and_additions_are_not() -> None:
    old = {"a": {"x", "y", "required:y"}, "b": {"x"}}
    assert broken_promises(old, {"a": {"x", "y", "z"}, "b": {"x"}, "c": {"required:x"}}) == []
    assert broken_promises(old, {"a": {"x", "required:x"}}) == ["a: required:x is new", "a: y is gone", "b: gone"]
