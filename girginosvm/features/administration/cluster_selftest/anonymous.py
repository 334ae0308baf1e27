"""Takes names and addresses out of the texts of a run, so that its report can be given to others."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Final

from girginosvm.core.storage.kinds import kind_of
from girginosvm.core.storage.shared import CephSettings, LunSettings
from girginosvm.core.texts.messages import Message
from girginosvm.features.backup.destination.records import all_destinations
from girginosvm.features.cluster.node.records import all_nodes
from girginosvm.features.network.network.records import all_networks
from girginosvm.features.storage.shared_pool.records import shared_pool_at
from girginosvm.state.records import Database

# The errors of hosts and servers are free text. So besides the known names, all goes that has one of these forms.
_FORMS: Final = {
    "URL": r"\w+://\S+",
    "MAIL": r"[\w.+-]+@[\w.-]+",
    "PATH": r"(?<![\w/])/[^\s:;,'\"()]+",
    "ADDRESS": r"(?<![\w:])(?:[0-9a-f]{0,4}:){2,7}[0-9a-f.]*(?:%\w+)?|\b\d{1,3}(?:\.\d{1,3}){3}\b",
    "NAME": r"\b[\w-]+(?:\.[\w-]+)*\.[a-z][\w-]+\b",
    "ID": r"\b[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}\b",
}
# The name of the file in a denial may be that of any VM.
_DENIED_FILE: Final = re.compile(r"(\} \S+) .*( \(\S*\))$")


def private_words(db: Database) -> dict[str, str]:
    """Return what replaces the name of each node, pool, network and destination, and the settings of these."""
    words: dict[str, str] = {}
    aliases: dict[str, list[str]] = {}  # objects of different kinds can have one name
    for kind, objects in _names(db):
        for number, (name, *settings) in enumerate(objects, 1):
            for word in filter(None, settings):
                words.setdefault(word, f"{kind}-{number}")
            aliases.setdefault(name, []).append(f"{kind}-{number}")
            words[name] = "/".join(aliases[name])
    return words


def _names(db: Database) -> Iterator[tuple[str, list[tuple[str, ...]]]]:
    places = [(row.name, row.settings) for row in all_destinations(db)]
    yield "destination", [(name, at.host, at.user, at.bucket, at.access_key, at.path) for name, at in places]
    yield "network", [(row.name, row.bridge, row.project) for row in all_networks(db) if row.kind != "vpc"]
    pools = db.mapping("SELECT name, path FROM pool ORDER BY name")
    yield "pool", [(name, *_settings_of_pool(db, path)) for name, path in pools.items()]
    yield "node", [(node.name, node.hostname) for node in sorted(all_nodes(db), key=lambda node: node.name)]


def _settings_of_pool(db: Database, path: str) -> list[str]:
    shared = shared_pool_at(db, path)
    if shared is None:
        return [] if kind_of(path).holds_files else path.split("/")[2:]
    settings = shared.settings
    if isinstance(settings, CephSettings):
        return [settings.pool, settings.user, *(re.sub(r":\d+$", "", monitor) for monitor in settings.monitors)]
    return [settings.wwid if isinstance(settings, LunSettings) else settings.server]


class Anonymizer:
    """Replaces ``words``, and all that looks like an address, a path or the name of a server."""

    def __init__(self, words: Mapping[str, str]) -> None:
        self._words = {word.lower(): alias for word, alias in words.items()}
        known = "|".join(map(re.escape, sorted(self._words, key=lambda word: -len(word)))) or "(?!)"
        forms = "|".join(f"(?P<{name}>{pattern})" for name, pattern in _FORMS.items())
        self._pattern = re.compile(rf"{forms}|(?<![a-z0-9])(?:{known})(?![a-z0-9])", re.IGNORECASE)

    def name(self, name: str) -> str:
        """Return what stands for the name of an object. One that was created during the run has no alias."""
        return name and self._words.get(name.lower(), "NAME")

    def text(self, text: str) -> str:
        """Return a free text without them."""
        return self._pattern.sub(lambda match: self._words.get(match[0].lower()) or match.lastgroup or "NAME", text)

    def message(self, message: Message) -> Message:
        """Return a message without them. Only its values can have any."""
        values: dict[str, str | int | list[Message]] = {
            name: list(map(self.message, value)) if isinstance(value, list) else self.text(str(value))
            for name, value in message.values.items()
        }
        return Message(message.code, values)

    def denial(self, text: str) -> str:
        """Return a denial of SELinux with the program, the access and the types only."""
        return self.text(_DENIED_FILE.sub(r"\1\2", text))
