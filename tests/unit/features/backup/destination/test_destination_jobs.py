"""Each job that names a destination writes its state, and fails clearly at one that is not mounted.

A new job needs nothing for that if it reaches its destinations through ``open_destination``.
"""

from __future__ import annotations

import importlib
import pkgutil
from pathlib import Path
from typing import Any

import pytest
from msgspec import inspect

import girginosvm.core.backup
from girginosvm.core.backup.contacts import destinations_in
from girginosvm.core.backup.destinations import MARKER_NAME, DestinationSpec
from girginosvm.core.backup.jobs import Job
from girginosvm.core.errors import HostError
from girginosvm.features.backup.destination.state import state_of
from tests.support.destination_contacts import ContactNode, give_up_at_once
from tests.support.feature_engine import Engine

# They use more than a destination before they open it, or do not open it at all.
NOT_RUN = {
    "ReadHostKey": "it asks a server that is not stored yet",
    "TryDeletion": "it always follows a job that has opened the destination, and reports its failure as its result",
    "WriteArchive": "it needs the database and the files of a node",
}


def example(kind: inspect.Type, spec: DestinationSpec, text: str) -> Any:
    """Return a value of a type in which each destination is ``spec``."""
    match kind:
        case inspect.StructType() if kind.cls is DestinationSpec:
            return spec
        case inspect.StructType():
            values = {field.name: (field, example(field.type, spec, text)) for field in kind.fields}
            needed = (name for name, (field, value) in values.items() if field.required or any(destinations_in(value)))
            return kind.cls(**{name: values[name][1] for name in needed})
        case inspect.UnionType():
            return example(next(each for each in kind.types if not isinstance(each, inspect.NoneType)), spec, text)
        case inspect.VarTupleType() | inspect.ListType():
            return (example(kind.item_type, spec, text),)
        case inspect.TupleType():
            return tuple(example(each, spec, text) for each in kind.item_types)
        case inspect.NamedTupleType():
            return kind.cls(*(example(field.type, spec, text) for field in kind.fields))
        case inspect.DictType():
            return {text: example(kind.value_type, spec, text)}
        case inspect.LiteralType():
            return kind.values[0]
    return {inspect.StrType: text, inspect.BytesType: b"", inspect.BoolType: False}.get(type(kind), 1)


def jobs_with_destinations() -> list[type]:
    """The types are searched as text, so that a job is also found if ``destinations_in`` would miss its destination."""
    for module in pkgutil.iter_modules(girginosvm.core.backup.__path__):
        importlib.import_module(f"girginosvm.core.backup.{module.name}")
    jobs = [each for each in Job.__subclasses__() if each.__module__.startswith("girginosvm.")]
    return [each for each in jobs if "DestinationSpec" in repr(inspect.type_info(each))]


async def test_each_job_at_an_empty_mount_point_says_so_changes_nothing_and_writes_the_state(
    engine: Engine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    engine.furnish()
    give_up_at_once(monkeypatch)
    monkeypatch.chdir(tmp_path)
    (tmp_path / "x").mkdir()  # each text of a job is "x", also the name of its scratch directory
    node, jobs, found = ContactNode(engine, tmp_path), jobs_with_destinations(), {}
    assert {"WriteBackup", "RestoreDisks", "CopyBackup", "ServeGuestFiles", *NOT_RUN} <= {job.__name__ for job in jobs}
    for job in (each for each in jobs if each.__name__ not in NOT_RUN):
        name, said = job.__name__.lower(), ""
        ((share := node.add_share(name)) / MARKER_NAME).unlink()
        try:
            await node.run(example(inspect.type_info(job), await node.spec(name), "x"))
        except HostError as error:
            said = error.detail
            if error.code == "program-missing":  # it has ended before any contact, which leads to a test
                await node.attempts_after(0)
                said = state_of(engine.reader, name).problem.text
        found[job.__name__] = state_of(engine.reader, name).state, "is the share mounted?" in said, [*share.iterdir()]
    assert {name: result for name, result in found.items() if result != ("unreachable", True, [])} == {}
