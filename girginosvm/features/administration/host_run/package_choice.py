"""Chooses the packages and the kernel that a host gets in an upgrade, and says what follows from them. Pure.

A run boots a kernel that it has installed, or one that an administrator has made the default. Another installed one is
booted only with `--reboot-only`, or when its DRBD module arrives; never one that was booted once and given up.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from girginosvm.core.host.package_types import HostSoftware, Package, Uninstallable, needs_reboot, replaces_qemu
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.host_packages.choice_records import Choice, left_out, write_choice
from girginosvm.features.administration.host_run.records import Needs
from girginosvm.hypervisor.packages.kernels import (
    brings,
    is_debian_image,
    is_drbd_module,
    is_kernel_part,
    is_module,
    minor_release,
    packages_for,
    replaces_kernel,
)
from girginosvm.hypervisor.packages.versions import package_key, version_key

_MAX_REASONS: Final = 20  # of dnf or apt, so that a turn has room for them
_GIVEN_UP: Final = phrase("a run was cancelled after it had booted this kernel, so later runs do not boot it")
_HELD: Final = phrase("held on this host; to let a run upgrade it, use apt-mark unhold")
_UNUSED: Final = phrase("the package is installed, but your changed configuration file stays; compare it with this one")


class UpgradeOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The ``options`` of an upgrade. With ``test`` it ends with the acceptance test."""

    security: bool = False
    reboot_only: bool = False
    exclude: tuple[str, ...] = ()
    test: bool = False


def select(waiting: Sequence[Package], options: UpgradeOptions) -> list[Package]:
    """Return the waiting packages of the kind that the user has asked for. A kernel brings its separate modules."""
    if options.reboot_only:
        return []
    is_kernel_fixed = any(
        is_kernel_part(package.name) and package.is_security and not _is_excluded(package, options.exclude)
        for package in waiting
    )
    return [
        each
        for each in waiting
        if each.is_security or not options.security or (is_kernel_fixed and is_module(each.name))
    ]


def choose(waiting: Sequence[Package], options: UpgradeOptions, host: HostSoftware, earlier: Choice) -> Choice:
    """Return what a host is to install and boot. ``earlier`` is its choice before this run has stopped."""
    choice = Choice(
        packages=tuple(select(waiting, options)),
        left_out=tuple(each for each in earlier.left_out if each.why == _UNUSED.text),
        exclude=options.exclude,
        kernel=earlier.kernel if earlier.kernel in (host.newest_kernel, host.default_kernel) else "",
        newest_before=earlier.newest_before or host.newest_kernel,
    )
    excluded = [package for package in choice.packages if _is_excluded(package, options.exclude)]
    choice = _hold_kernel(_leave_out(choice, excluded, phrase("excluded from this run")), excluded, host)
    choice = _leave_out(choice, [package for package in choice.packages if package.is_held], _HELD)
    for package in choice.packages:  # a kernel that was given up waits again once it is removed
        if brings(package, host.tried_kernel, host.kernel_package):
            choice = _without_kernel(choice, package, _GIVEN_UP)
    choice = _without_excluded_kernels(choice, excluded, host)
    if _is_newer(host.default_kernel, host.running_kernel):
        choice = _boot(choice, host.default_kernel)
    if _wants_newest(choice, options, host):
        choice = _boot(choice, host.newest_kernel)
    return _keep_old_kernel(with_new_kernel(choice, host), host)


def count_installed(earlier: Choice, waiting: Sequence[Package]) -> int:
    """Return how many packages a host has installed in this run, if it has chosen ``earlier`` for its last turn."""
    left = {(package.name, package.arch) for package in waiting}
    return earlier.installed_before + sum((package.name, package.arch) not in left for package in earlier.packages)


def without_uninstallable(choice: Choice, uninstallable: Sequence[Uninstallable], host: HostSoftware) -> Choice:
    """Return the choice without what cannot be installed, and without a kernel that would then lack DRBD."""
    had_kernel = has_kernel(choice, host)
    reasons = list(dict.fromkeys(each.reason for each in uninstallable))[:_MAX_REASONS]
    for reason in reasons:
        packages = [each.package for each in uninstallable if each.reason == reason]
        choice = _leave_out(choice, packages, phrase("not installable now: {reason}", reason=reason))
    others = [each.package for each in uninstallable if each.reason not in reasons]
    if host.manager == "apt":
        choice = _leave_out(choice, others, phrase("not installable now; apt install --simulate says why"))
    else:
        choice = _leave_out(choice, others, phrase("not installable now; the output of dnf says why"))
    choice = _hold_kernel(choice, [each.package for each in uninstallable], host)
    return _keep_old_kernel(choice, host) if had_kernel else choice


def with_new_kernel(choice: Choice, host: HostSoftware) -> Choice:
    """Return the choice with the kernel that the host has got since the run began, also as a requirement."""
    return _boot(choice, host.newest_kernel) if _is_newer(host.newest_kernel, choice.newest_before) else choice


def with_unused_settings(choice: Choice, files: Sequence[str]) -> Choice:
    """Return the choice with the new configuration files that an installation has put beside changed ones."""
    return replace(choice, left_out=(*choice.left_out, left_out(list(files), _UNUSED))) if files else choice


def common_versions(own: Sequence[Package], of_all_hosts: Iterable[Package]) -> list[Package]:
    """Return a host's packages in the oldest version that any host is offered, since mirrors differ in their age."""
    newest_first = sorted((*own, *of_all_hosts), key=package_key, reverse=True)
    oldest = {(package.name, package.arch): package for package in newest_first}
    return [oldest[package.name, package.arch] for package in own]


def has_kernel(choice: Choice, host: HostSoftware) -> bool:
    """Return whether the packages have a kernel of the kind that the host runs."""
    return any(package.name == host.kernel_package for package in choice.packages)


def awaits_reboot(choice: Choice, host: HostSoftware) -> bool:
    """Return whether the host has to reboot for what it has installed by now."""
    return _needs_reboot(host.reboot_reasons, host) or choice.kernel not in ("", host.running_kernel)


def needs_of(choice: Choice, host: HostSoftware) -> Needs:
    """Return what a host needs that has yet to install the packages of its choice."""
    ahead = module_without_kernel(choice, host)
    names = [package.name for package in choice.packages if package != ahead]
    restarts = awaits_reboot(choice, host) or _needs_reboot(names, host) or has_kernel(choice, host)
    return Needs(
        packages=len(choice.packages),
        drains=restarts or bool(host.vms_with_old_qemu) or replaces_qemu(names),
        restarts=restarts,
        details=write_choice(choice),
    )


def kernel_for_other_module(packages: Iterable[Package], host: HostSoftware) -> Package | None:
    """Return the new kernel among the packages, if it is of another minor release than the host's DRBD module."""
    kernels = (package for package in packages if package.name == host.kernel_package)
    return next((kernel for kernel in kernels if _is_of_other_release(kernel, host)), None)


def module_for_other_kernel(packages: Iterable[Package], host: HostSoftware) -> Package | None:
    """Return the DRBD module among the packages, if it is for another minor release than the one that it replaces."""
    modules = (package for package in packages if is_drbd_module(package.name))
    return next((module for module in modules if _is_of_other_release(module, host)), None)


def module_without_kernel(choice: Choice, host: HostSoftware) -> Package | None:
    """Return the DRBD module of the choice, if the host neither has nor gets a kernel of its minor release."""
    module = module_for_other_kernel(choice.packages, host)
    kernels = (host.newest_kernel, *(each.version for each in choice.packages if each.name == host.kernel_package))
    return module if module and minor_release(module.version) not in map(minor_release, kernels) else None


def loses_drbd(choice: Choice, host: HostSoftware) -> bool:
    """Return whether the running kernel has no DRBD module once the packages are installed."""
    module = module_for_other_kernel(choice.packages, host)
    return module is not None and minor_release(module.version) != minor_release(host.running_kernel)


def _needs_reboot(names: Sequence[str], host: HostSoftware) -> bool:
    return needs_reboot(names) or replaces_kernel(names, host.running_kernel)


def _without_excluded_kernels(choice: Choice, excluded: Sequence[Package], host: HostSoftware) -> Choice:
    """On Debian, a new kernel and the package that requires it come together, so the exclusion of one means both."""
    for kernel in (each for each in excluded if is_debian_image(each.name, host.kernel_package)):
        choice = _without_kernel(choice, kernel, phrase("excluded from this run"))
    return choice


def _is_of_other_release(package: Package, host: HostSoftware) -> bool:
    return bool(host.drbd_module) and minor_release(package.version) not in ("", minor_release(host.drbd_module))


def _is_excluded(package: Package, patterns: Iterable[str]) -> bool:
    return any(package.matches(pattern) for pattern in patterns)


def _is_newer(kernel: str, other: str) -> bool:
    return version_key(kernel) > version_key(other)


def _boot(choice: Choice, kernel: str) -> Choice:
    return replace(choice, kernel=max(choice.kernel, kernel, key=version_key))


def _leave_out(choice: Choice, packages: Sequence[Package], why: Message) -> Choice:
    if not packages:
        return choice
    gone = {package.full_name for package in packages}
    return replace(
        choice,
        packages=tuple(package for package in choice.packages if package.full_name not in gone),
        left_out=(*choice.left_out, left_out([package.name for package in packages], why)),
    )


def _hold_kernel(choice: Choice, gone: Sequence[Package], host: HostSoftware) -> Choice:
    """Leave out the kernel of a new minor release, if its DRBD module is among the packages that are ``gone``."""
    module, kernel = module_for_other_kernel(gone, host), kernel_for_other_module(choice.packages, host)
    if not (module and kernel):
        return choice
    return _without_kernel(choice, kernel, phrase("the new kernel would have no DRBD without {name}", name=module.name))


def _without_kernel(choice: Choice, kernel: Package, why: Message) -> Choice:
    """Leave out all packages of a kernel, and keep them from being installed as requirements."""
    build = f"-{kernel.version}."
    parts = [each for each in choice.packages if is_kernel_part(each.name) and build in each.full_name]
    return replace(_leave_out(choice, parts, why), exclude=(*choice.exclude, *(part.full_name for part in parts)))


def _module_for_newest(choice: Choice, host: HostSoftware) -> Package | None:
    """Return the new DRBD module, if it fits the newest installed kernel and not the running one."""
    module = module_for_other_kernel(choice.packages, host)
    release = minor_release(module.version) if module else None
    return module if minor_release(host.running_kernel) != release == minor_release(host.newest_kernel) else None


def _wants_newest(choice: Choice, options: UpgradeOptions, host: HostSoftware) -> bool:
    """A kernel that was given up and still runs can be kept with `--reboot-only`, but is not booted again."""
    if any(_is_excluded(each, options.exclude) for each in packages_for(host.newest_kernel, host.kernel_package)):
        return False
    if host.newest_kernel == host.running_kernel:
        return options.reboot_only and not _needs_reboot(host.reboot_reasons, host)
    is_wanted = options.reboot_only or _module_for_newest(choice, host) is not None
    return is_wanted and host.newest_kernel != host.tried_kernel


def _keep_old_kernel(choice: Choice, host: HostSoftware) -> Choice:
    """Name a newer kernel that is installed and not booted. Its module would take DRBD from the running one."""
    newest = host.newest_kernel
    if choice.kernel or newest == host.running_kernel or has_kernel(choice, host):
        return choice
    if module := _module_for_newest(choice, host):
        why = phrase("built for the kernel {kernel}, which this run does not boot", kernel=newest)
        choice = _leave_out(choice, [module], why)
    why = phrase("this kernel is installed, but not by this run; --reboot-only boots it")
    if newest == host.tried_kernel:
        why = _GIVEN_UP
    return replace(choice, left_out=(*choice.left_out, left_out([newest], why)))
