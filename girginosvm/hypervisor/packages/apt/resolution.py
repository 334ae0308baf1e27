"""Finds out which of the wanted packages apt can install. The fake host uses this, too, with its own solver."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import NamedTuple

from girginosvm.core.errors import HostError
from girginosvm.core.host.package_types import OWN_PACKAGE, Package, Uninstallable
from girginosvm.hypervisor.packages.apt.dpkg_database import apt_name
from girginosvm.hypervisor.packages.apt.output import Transaction

# Returns what apt would do for these upgrades, or the reason for which it finds no way.
Simulate = Callable[[Sequence[Package]], Awaitable[Transaction | str]]


class Resolution(NamedTuple):
    """``upgrades`` are to be named to apt, and ``transaction`` has them with all that they require.

    ``unneeded``: wanted new packages that none of the upgrades requires."""

    upgrades: list[Package]
    transaction: list[Package]
    uninstallable: list[Uninstallable]
    unneeded: list[Package]

    def among(self, wanted: Sequence[Package]) -> tuple[Package, ...]:
        """Return those of the wanted packages that get installed."""
        gone = {*self.unneeded, *(each.package for each in self.uninstallable)}
        return tuple(package for package in wanted if package not in gone)

    def left_out(self) -> tuple[Uninstallable, ...]:
        """Return each wanted package that does not get installed."""
        unneeded = (Uninstallable(each, "no package of this upgrade requires it") for each in self.unneeded)
        return (*self.uninstallable, *unneeded)

    def require_complete(self) -> None:
        """Raise HostError if one of the wanted upgrades cannot be installed."""
        for package, reason in ((each.package, each.reason) for each in self.uninstallable):
            raise HostError("program-failed", f"apt cannot install {package.name}: {reason}")


async def resolve(
    wanted: Sequence[Package], simulate: Simulate, held: Collection[str], exclude: Sequence[str]
) -> Resolution:
    """Return the largest part of the packages that needs no removal, and nothing that is held or excluded.

    New packages are never named to apt, so that they count as installed automatically. apt refuses a request as a
    whole, so a refused one is halved until the packages at fault are found."""
    upgrades: list[Package] = []
    transaction: list[Package] = []
    refused = [
        Uninstallable(each, f"it is held; to upgrade it, run on the host: apt-mark unhold {apt_name(each)}")
        for each in wanted
        if each.installed and apt_name(each) in held
    ]
    groups = [[each for each in wanted if each.installed and apt_name(each) not in held]]
    while groups and (group := groups.pop()):
        answer = await simulate([*upgrades, *group])
        problem = answer if isinstance(answer, str) else _find_objection(answer, held, exclude)
        if not problem and not isinstance(answer, str):
            upgrades, transaction = [*upgrades, *group], answer.installs
        elif len(group) == 1:
            refused.append(Uninstallable(group[0], problem))
        else:
            groups += [group[len(group) // 2 :], group[: len(group) // 2]]
    names, versions = set(map(apt_name, transaction)), {package.full_name for package in transaction}
    refused = [each for each in refused if each.package.full_name not in versions]  # a later one has brought it along
    unneeded = [each for each in wanted if not each.installed and apt_name(each) not in names]
    return Resolution(upgrades, transaction, refused, unneeded)


def _find_objection(transaction: Transaction, held: Collection[str], exclude: Sequence[str]) -> str:
    if transaction.removals:
        return f"apt would remove {', '.join(transaction.removals)} for it, and a run removes no package"
    for package in transaction.installs:
        if apt_name(package) in held:
            return f"it needs {package.name} {package.version}, which is held"
        if package.name == OWN_PACKAGE or any(map(package.matches, exclude)):
            return f"it needs {package.name} {package.version}, which is excluded"
    return ""
