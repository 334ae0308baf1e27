"""Reads what apt-get and apt-cache write. Pure."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from girginosvm.core.host.package_types import Package
from girginosvm.hypervisor.packages.job_files import without_secrets
from girginosvm.hypervisor.packages.manager import REASON_CHARACTERS
from girginosvm.hypervisor.packages.versions import debian_key

_SOURCE: Final = re.compile(r"^ *-?\d+ (.*)\n +release (.*)$", re.MULTILINE)
_SECURITY_SUITE: Final = re.compile(r"(?:^|,)(?:[an]=[^,]*-security|l=Debian-Security)(?:,|$)")
_PACKAGE: Final = re.compile(r"^(\S+):\n  Installed: .*\n  Candidate: (.*)\n((?: .*\n)*)", re.MULTILINE)
_VERSION: Final = re.compile(r"^ (?:\*\*\*|   ) (\S+) -?\d+.*\n((?: {6,}-?\d+ .*\n)*)", re.MULTILINE)
_INSTALLED: Final = re.compile(r"^Inst ([^\s:]+)\S* (?:\[(\S+)\] )?\((\S+) .*?\[([\w-]+)\]\)", re.MULTILINE)
_REMOVED: Final = re.compile(r"^(?:Remv|Purg) (\S+)", re.MULTILINE)
_UNMET: Final = re.compile(r"^The following packages have unmet dependencies:\n((?: .*\n?)*)", re.MULTILINE)
# The last lines of a failure are often general. These say what has happened.
_ERROR: Final = re.compile(r"^(?:E: .*|dpkg(?:-deb)?: (?:error|unrecoverable).*(?:\n .*)?)", re.MULTILINE)


class Offer(NamedTuple):
    """The versions of a package in the repositories, each with whether a security suite has it.

    ``candidate`` is the one that the host's priorities choose; it is empty if they allow none."""

    candidate: str
    versions: dict[str, bool]

    def has(self, version: str) -> bool:
        """Return whether a repository has this version."""
        return version in self.versions

    def corrects(self, installed: str, version: str) -> bool:
        """Return whether a security suite has this version, or one between the installed one and this one."""
        secure = (debian_key(each) for each, is_security in self.versions.items() if is_security)
        return any((not installed or debian_key(installed) < each) and each <= debian_key(version) for each in secure)


class Transaction(NamedTuple):
    """What apt would do."""

    installs: list[Package]
    removals: list[str]


def parse_security_sources(text: str) -> set[str]:
    """Return those of the package lists in `apt-cache policy` that belong to a security suite."""
    return {source for source, release in _SOURCE.findall(text) if _SECURITY_SUITE.search(release)}


def parse_offers(text: str, security_sources: set[str]) -> dict[str, Offer]:
    """Return the packages in `apt-cache policy NAME...`, by apt's names."""
    offers = {}
    for name, candidate, table in _PACKAGE.findall(text):
        versions = {
            version: any(line.split(maxsplit=1)[1] in security_sources for line in sources.splitlines())
            for version, sources in _VERSION.findall(table)
        }
        offers[name] = Offer(candidate if candidate in versions else "", versions)
    return offers


def parse_transaction(text: str) -> Transaction:
    """Return the steps in the output of `apt-get --simulate`."""
    installs = [Package(name, version, arch, installed) for name, installed, version, arch in _INSTALLED.findall(text)]
    return Transaction(installs, _REMOVED.findall(text))


def describe_failure(out: str, err: str) -> str:
    """Return the reason for which apt has failed, as one line."""
    reasons = _UNMET.findall(out) or _ERROR.findall(f"{out}\n{err}") or [(err or out)[-REASON_CHARACTERS:]]
    return " ".join(without_secrets(" ".join(reasons)).split())[:REASON_CHARACTERS]
