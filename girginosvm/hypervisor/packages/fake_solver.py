"""Resolves the requirements of the fake host's packages, and words its refusals as dnf does."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from girginosvm.core.host.package_types import KERNEL_PACKAGE, Package, Uninstallable
from girginosvm.hypervisor.packages.kernels import minor_release
from girginosvm.hypervisor.packages.versions import version_key

DRBD_MODULE: Final = "kmod-drbd9x"


class _Unmet(Exception):
    """Its text names the requirement."""


class Solver:
    """Besides ``requirements``, a DRBD module for a minor release requires a kernel of that release or a later one."""

    def __init__(
        self,
        installed: Mapping[str, str],
        repository: Sequence[Package],
        requirements: Mapping[str, Mapping[str, str]],
        exclude: Sequence[str],
    ) -> None:
        self._installed, self._repository, self._requirements = dict(installed), repository, requirements
        self.offered = [package for package in repository if not any(map(package.matches, exclude))]

    def find_uninstallable(self, wanted: Sequence[Package]) -> list[Uninstallable]:
        """Return those of the packages whose requirements cannot be met."""
        found = []
        for package in wanted:
            try:
                self._add(package, {}, wanted)
            except _Unmet as unmet:
                found.append(Uninstallable(package, str(unmet)))
        return found

    def with_requirements(self, wanted: Sequence[Package]) -> list[Package]:
        """Return the packages and those that they bring along. All must be installable."""
        transaction: dict[str, Package] = {}
        for package in wanted:
            self._add(package, transaction, wanted)
        return list(transaction.values())

    def _add(self, package: Package, transaction: dict[str, Package], wanted: Sequence[Package]) -> None:
        if package.name in transaction:
            return
        transaction[package.name] = package
        for name, least in self._requirements_of(package).items():
            if _is_at_least(self._installed.get(name, ""), least):
                continue
            if provider := _newest(wanted, name, least) or _newest(self.offered, name, least):
                self._add(provider, transaction, wanted)
            elif hidden := _newest(self._repository, name, least):
                raise _Unmet(
                    f"package {package.full_name} requires {name} >= {least}, but none of the providers can be "
                    f"installed; package {hidden.full_name} is filtered out by exclude filtering"
                )
            else:
                raise _Unmet(f"nothing provides {name} >= {least} needed by {package.full_name}")

    def _requirements_of(self, package: Package) -> Mapping[str, str]:
        release = minor_release(package.version) if package.name == DRBD_MODULE else ""
        return self._requirements.get(package.full_name, {KERNEL_PACKAGE: release} if release else {})


def _is_at_least(version: str, least: str) -> bool:
    """``least`` is a version, or a minor release."""
    own = minor_release(version) if least.startswith("el") else version
    return bool(own) and version_key(own) >= version_key(least)


def _newest(packages: Iterable[Package], name: str, least: str) -> Package | None:
    fitting = (package for package in packages if package.name == name and _is_at_least(package.version, least))
    return max(fitting, key=lambda package: version_key(package.version), default=None)
