"""Validation errors are described for users, without type names and regular expressions."""

import json
from collections.abc import Iterator
from typing import Any

import pytest
from msgspec import inspect

from girginosvm.core.errors import Invalid
from girginosvm.core.fields import field_metadata
from girginosvm.core.texts.sentence_parser import parse_sentence
from girginosvm.features.access.auth.commands import CreateUser
from girginosvm.features.network.firewall.commands import SetFirewall
from girginosvm.features.registry import REGISTRY
from girginosvm.features.vm.vm.commands import CreateVm
from girginosvm.http import decode

GOOD = {"name": "web01", "image": "tiny"}


def validation_error(kind: type[Any], fields: dict[str, Any]) -> str:
    with pytest.raises(Invalid) as caught:
        decode.decode_request(kind, {}, fields, from_text=False)
    for error in caught.value.field_errors:  # equal to what is derived from stored texts
        assert error.message == parse_sentence(error.detail, "fault")
    return str(caught.value.detail)


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"memory_mb": 1}, "memory_mb: must be at least 64 MiB, not 1 MiB"),
        ({"disk_gb": 99999}, "disk_gb: must be at most 65536 GiB, not 99999 GiB"),
        ({"vcpu": "two"}, "vcpu: expected a whole number, not text"),
        ({"image": ""}, "image: must not be empty"),
        ({"firmware": "efi"}, "firmware: invalid value 'efi'; expected auto, bios or uefi"),
        (
            {"name": "Web 01"},
            "name: invalid value 'Web 01'; expected lowercase letters, digits and hyphens, no hyphen at either end, "
            "at most 63 characters",
        ),
        (
            {"ssh_keys": ["/root/.ssh/id.pub"]},
            "ssh_keys/0: invalid value '/root/.ssh/id.pub'; expected a public SSH key in one line, such as "
            "`ssh-ed25519 AAAA... ada@desk`",
        ),
    ],
)
def test_field_error_names_expected_and_actual_value(fields: dict[str, Any], message: str) -> None:
    assert validation_error(CreateVm, {**GOOD, **fields}) == message


@pytest.mark.parametrize(
    ("rule", "message"),
    [
        ({"action": "allow"}, "rules/0/action: invalid value 'allow'; expected accept or drop"),
        ({"port": "22"}, "rules/0: unknown key 'port'; the keys are direction, action, protocol, ports, source"),
    ],
)
def test_error_inside_a_field_lists_what_may_be_written(rule: dict[str, str], message: str) -> None:
    with pytest.raises(Invalid, match=message):
        decode.decode_request(SetFirewall, {"vm": "web01"}, {"rules": [rule]}, from_text=False)


def test_commas_inside_texts_do_not_count_as_values() -> None:
    rule = {"comment": 'a \\" b\\', "source": ",".join(f"10.0.{n // 250}.{n % 250}" for n in range(4000))}
    command = decode.decode_body(SetFirewall, {"vm": "web01"}, json.dumps({"rules": [rule] * 3}).encode())
    assert [len(each.remote) for each in command.rules or ()] == [4000] * 3
    with pytest.raises(Invalid, match="too many values"):
        decode.decode_body(SetFirewall, {"vm": "web01"}, json.dumps({"groups": ['\\"'] * 10_001}).encode())


def test_short_password_is_not_repeated_in_error() -> None:
    message = validation_error(CreateUser, {"email": "ada@example.org", "role": "viewer", "password": "hunter2"})
    assert message == "password: must have at least 12 characters, not 7"


def _patterns(kind: inspect.Type) -> Iterator[str]:
    match kind:
        case inspect.Metadata():
            yield from _patterns(kind.type)
        case inspect.StrType(pattern=str(pattern)):
            yield pattern
        case inspect.VarTupleType() | inspect.ListType():
            yield from _patterns(kind.item_type)
        case inspect.UnionType():
            for inner in kind.types:
                yield from _patterns(inner)
        case _:
            pass


def test_every_pattern_has_a_description() -> None:
    missing = []
    for kind in REGISTRY.actions:
        if not kind.action.cli:
            continue
        metadata = field_metadata(kind)
        struct = inspect.type_info(kind)
        assert isinstance(struct, inspect.StructType)
        missing += [
            f"{kind.__name__}.{field.name}"
            for field in struct.fields
            if any(_patterns(field.type)) and not metadata[field.name].get("wants")
        ]
    assert missing == []
