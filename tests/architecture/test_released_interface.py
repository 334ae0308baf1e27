"""What a release has offered stays: routes, fields, commands, flags, exit codes, settings and error codes.

``make golden`` shows each change of these, and accepts it. It does not write ``tests/golden/interface/``, which has the
interface of each release from 0.3.0 on, or ``tests/golden/command-lines/``, which has the command lines of each release
with the requests that they sent.
"""

import json
import lzma
import shlex

import pytest

from tests.support import command_lines
from tests.support.old_release import RELEASES
from tests.support.public_interface import REQUIRED, Interface, log_commands, present_interface
from tests.support.released_files import GOLDEN

RECORDED = sorted(path.name.removesuffix(".json.xz") for path in (GOLDEN / "interface").iterdir())
# A request without a pool or a network gets the cluster's default, and an upgrade stores "default" as that.
_FORMER_DEFAULTS = {
    f'api route {route}: {field}:default="default" is gone'
    for route, field in (
        ("GET /v1/placement", "query.pool"),
        ("POST /v1/import-hosts/scan", "body.pool"),
        ("POST /v1/import-hosts/start", "body.pool"),
        ("POST /v1/import-previews", "body.pool"),
        ("POST /v1/imports", "body.pool"),
        ("POST /v1/vms", "body.network"),
        ("POST /v1/vms", "body.pool"),
        ("POST /v1/vms/{vm}/convert", "body.pool"),
    )
}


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
    return sorted(set(broken) - _FORMER_DEFAULTS)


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


def released_lines() -> dict[str, dict[str, command_lines.Request]]:
    """Return the lines of each release, without those that a later release has recorded with the same request."""
    found: dict[str, dict[str, command_lines.Request]] = {}
    for path in sorted((GOLDEN / "command-lines").iterdir(), reverse=True):
        lines = json.loads(lzma.decompress(path.read_bytes()))
        found[path.name.removesuffix(".json.xz")] = {
            line: request
            for line, request in lines.items()
            if all(later.get(line) != request for later in found.values())
        }
    return found


def difference(line: str, request: command_lines.Request) -> str:
    """Return how a line differs today from its request in a release, or an empty text."""
    sent, messages = command_lines.requests_of(shlex.split(line), lambda each: each["path"] == request["path"])
    last = sent[-1] if sent else {}
    if last == request:
        return ""
    if (last.get("method"), last.get("path")) != (request["method"], request["path"]):
        return f"{line}: does not send {request['method']} {request['path']}: {messages.strip() or last}"
    names = sorted(name for name in last | request if last.get(name) != request.get(name))
    return f"{line}: " + ", ".join(f"{name} was {request.get(name)!r} and is {last.get(name)!r}" for name in names)


@pytest.mark.parametrize("release", ["0.1.0", *RELEASES])
def test_command_lines_of_a_release_send_the_same_requests(release: str) -> None:
    lines = released_lines()[release]
    assert lines
    with command_lines.surroundings():
        differences = [text for line, request in lines.items() if (text := difference(line, request))]
    assert not differences, "\n".join(differences)


def test_other_field_or_refused_line_is_a_difference() -> None:
    request = {"method": "POST", "path": "/v1/vms/web/stop", "Idempotency-Key": "abc123def"}
    with command_lines.surroundings():
        assert difference("vm stop web --key abc123def", request) == ""
        assert "Idempotency-Key was 'abc123def' and is None" in difference("vm stop web --why abc123def", request)
        assert "unknown option" in difference("vm stop web --kye abc123def", request)


@pytest.mark.parametrize(
    ("options", "field"),
    [
        ("--path /srv/p1 --key abc123def", "Idempotency-Key"),
        ("--key abc123def --volume-group=vg0", "Idempotency-Key"),
        ("--ceph-monitors 192.0.2.1 --ceph-pool vms --key abc123def", ".key"),
        ("--key abc123def", ".key"),
    ],
)
def test_key_of_a_new_pool_has_both_released_meanings(options: str, field: str) -> None:
    with command_lines.surroundings():
        sent, _ = command_lines.requests_of(f"storage pool add p1 {options}".split(), lambda _: False)
    assert [name for name, value in sent[-1].items() if value == "abc123def"] == [field]
