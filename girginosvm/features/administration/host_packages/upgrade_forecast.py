"""Says what an upgrade would do on each host, by that host's last check for packages. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from girginosvm.core.host.package_types import KERNEL_PACKAGE, HostSoftware, Package
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.host_packages.choice_records import Choice
from girginosvm.features.administration.host_packages.requests import NodePackages, PackagesOfHosts
from girginosvm.features.administration.host_run import package_choice
from girginosvm.features.administration.host_run.package_choice import UpgradeOptions
from girginosvm.features.administration.host_run.records import Needs
from girginosvm.features.administration.host_run.responses import HostRunPlan


class UpgradeForecast:
    """Hosts are named as in ``found``. Nothing is known of one that has not answered, or has never checked."""

    def __init__(self, found: PackagesOfHosts, options: UpgradeOptions) -> None:
        known = [h for h in found.hosts if h.state != "unknown" and (h.waiting is not None or options.reboot_only)]
        self._exclude = () if options.reboot_only else options.exclude
        self._hosts = {host.node: _software(host) for host in known}
        self._waiting = {name: _waiting_on(name, found) for name in self._hosts}
        self._choices = {
            name: package_choice.choose(self._waiting[name], options, host, Choice())
            for name, host in self._hosts.items()
        }

    def needs(self, name: str) -> Needs | None:
        """Return what a host is expected to need, or None."""
        return package_choice.needs_of(self._choices[name], self._hosts[name]) if name in self._hosts else None

    def add_to(self, plan: HostRunPlan) -> HostRunPlan:
        """Return the plan with what its hosts leave out, and with the notes about their packages."""
        names = [host.name for host in plan.hosts if host.name in self._hosts]
        notes = [*plan.notes_said, *self._drbd_notes(names), *self._exclusion_notes(names)]
        hosts = [replace(host, left_out=self._choices.get(host.name, Choice()).left_out) for host in plan.hosts]
        return replace(plan, hosts=hosts, notes=[note.text for note in notes], notes_said=notes)

    def _drbd_notes(self, names: list[str]) -> Iterator[Message]:
        ahead, losing, lacking = [], [], []
        for name in names:
            choice, host = self._choices[name], self._hosts[name]
            has_module = package_choice.module_for_other_kernel(choice.packages, host)
            if package_choice.module_without_kernel(choice, host):
                ahead.append(name)
            elif package_choice.loses_drbd(choice, host):
                losing.append(name)
            elif not has_module and package_choice.kernel_for_other_module(choice.packages, host):
                lacking.append(name)
        if ahead:
            yield phrase(
                "the DRBD module that is available for {names} is built for a kernel that is not among the "
                "chosen packages, so dnf may skip the module",
                names=", ".join(ahead),
            )
        if losing:
            yield phrase(
                "the old kernel of {names} loses DRBD when the module for a new minor release is installed; to go "
                "back, downgrade the module first, then reboot, and then undo the other packages",
                names=", ".join(losing),
            )
        if lacking:
            yield phrase(
                "no DRBD module is available for the new minor release of the kernel on {names}; if the "
                "installed module does not fit that kernel, the run stops before the reboot. To install only "
                "the other packages, exclude kernel*",
                names=", ".join(lacking),
            )

    def _exclusion_notes(self, names: list[str]) -> Iterator[Message]:
        """A pattern that is misspelt would let in what the user wants to keep out."""
        waiting = {package for name in names for package in self._waiting[name]}
        unused = [pattern for pattern in self._exclude if not any(package.matches(pattern) for package in waiting)]
        if names and unused:
            yield phrase("these exclusions match no waiting package: {patterns}", patterns=", ".join(unused))


def _waiting_on(name: str, found: PackagesOfHosts) -> list[Package]:
    own = (each for each in found.packages if name in each.nodes)
    return [Package(each.name, each.version, each.arch, each.installed, each.security, each.held) for each in own]


def _software(host: NodePackages) -> HostSoftware:
    """A host with release 0.4.0 does not name the package of its kernel, and always boots the newest one."""
    return HostSoftware(
        boot_id="",
        running_kernel=host.kernel,
        default_kernel=host.default_kernel if host.kernel_package else host.newest_kernel,
        newest_kernel=host.newest_kernel,
        kernel_package=host.kernel_package or KERNEL_PACKAGE,
        tried_kernel=host.tried_kernel,
        drbd_module=host.drbd_module,
        reboot_reasons=tuple(host.reboot_for),
        vms_with_old_qemu=tuple(host.old_qemu),
    )
