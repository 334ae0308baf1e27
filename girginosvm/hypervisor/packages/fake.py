"""The driver ``Packages`` of the fake host. Its state is the section ``packages``, which tests change with ``edit``.

A job ends at the second call of ``result``. A reboot takes no time here; a node adds its shutdown (``fake_power``).
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

import msgspec
from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.host.package_types import (
    KERNEL_PACKAGE,
    OWN_PACKAGE,
    HostSoftware,
    JobResult,
    LastCheck,
    ManagerName,
    Package,
    PackageJob,
    needs_reboot,
    replaces_qemu,
)
from girginosvm.hypervisor.drbd.kernel_module import describe_missing_module
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.packages import fake_apt, fake_boot, kernels
from girginosvm.hypervisor.packages.fake_solver import DRBD_MODULE, Solver
from girginosvm.hypervisor.packages.job_files import INTERRUPTED
from girginosvm.hypervisor.packages.versions import version_key

FIRST_KERNEL: Final = "6.1.0-fake"
_FIRST_PACKAGES: Final = {
    KERNEL_PACKAGE: FIRST_KERNEL,
    "qemu-kvm-core": "7.2.0-1",
    **dict.fromkeys((OWN_PACKAGE, "glibc", "kmod-drbd9x", "openssl", "tzdata"), "1.0-1"),
}
_FIRST_OUTPUT: Final = {"dnf": "Dependencies resolved.\n", "apt": "Reading package lists...\n"}


class FakeSystem(msgspec.Struct):
    """The packages, the repository and the boot loader of a fake host."""

    manager: ManagerName = "dnf"
    installed: dict[str, str] = msgspec.field(default_factory=_FIRST_PACKAGES.copy)
    repository: list[Package] = []
    requirements: dict[str, dict[str, str]] = {}  # by the full name of a package, the least versions of others
    kernels: list[str] = msgspec.field(default_factory=lambda: [FIRST_KERNEL])
    running_kernel: str = FIRST_KERNEL
    default_kernel: str = FIRST_KERNEL
    tried_kernel: str = ""
    kernel_packages: dict[str, str] = {}  # by kernel, the name of its package, once a newer one is installed
    boots: int = 1
    is_off: bool = False
    installed_since_boot: list[str] = []
    old_qemus: dict[str, int] = {}  # by VM, the number of the last event of a domain before QEMU was replaced
    queue: list[PackageJob] = []
    results: dict[str, JobResult] = {}
    damage: str = ""
    check: LastCheck = LastCheck()
    # Only with apt:
    held: list[str] = []
    conflicts: dict[str, str] = {}  # by the full name of a package, the name of one that has to go for it
    changed_settings: dict[str, str] = {}  # by a configuration file that was edited, the name of its package
    locked_by: str = ""  # a program that keeps dpkg locked
    # Faults:
    hold: str = ""  # an action whose jobs keep running
    failures: dict[str, str] = {}  # by action, the reason for which its jobs fail
    kernels_without_drbd: list[str] = []  # until a package kmod-drbd9x is installed
    unbootable_kernels: list[str] = []  # the host comes back with the default kernel

    def find_newest_kernel(self) -> tuple[str, str]:
        """Return the newest kernel of the kind that runs, and the name of its package."""
        if self.manager == "apt":
            return kernels.find_newest_of_debian(self.running_kernel, self.kernels)
        builds = [(self._package_of(kernel), kernel) for kernel in self.kernels]
        return kernels.find_newest(self.running_kernel, self.kernels, builds)

    def _package_of(self, kernel: str) -> str:
        builds = [(name, f"{version}.x86_64") for name, version in self.installed.items()]
        return self.kernel_packages.get(kernel) or kernels.package_of(kernel, builds) or KERNEL_PACKAGE

    def kernels_with_drbd(self) -> list[str]:
        """Return the kernels that the DRBD module fits: those of its minor release. Debian's all have their own."""
        if self.manager == "apt":
            return [kernel for kernel in self.kernels if kernel not in self.kernels_without_drbd]
        release = kernels.minor_release(self.installed[DRBD_MODULE]) if DRBD_MODULE in self.installed else None
        fitting = (kernel for kernel in self.kernels if kernels.minor_release(kernel) == release)
        return [kernel for kernel in fitting if kernel not in self.kernels_without_drbd]

    def add(self, package: Package) -> None:
        """Record a package as installed. A kernel leaves the older ones in place."""
        if kernels.is_kernel_part(package.name) and package.name.endswith("-core"):
            self.kernel_packages = {kernel: self._package_of(kernel) for kernel in self.kernels}
            self.kernel_packages.setdefault(kernel := f"{package.version}.{package.arch}", package.name)
            self.kernels = list(dict.fromkeys((*self.kernels, kernel)))
        elif kernel := kernels.debian_kernel_in(package.name):
            self.kernels = list(dict.fromkeys((*self.kernels, kernel)))
        self.installed[package.name] = package.version
        self.installed_since_boot.append(package.name)
        if package.name == DRBD_MODULE:
            self.kernels_without_drbd = []

    def newer(self, packages: list[Package]) -> list[Package]:
        """Return those of the packages that would replace an installed one, oldest first."""
        if self.manager == "apt":
            return fake_apt.not_installed(self, packages)
        return [
            replace(package, installed=self.installed[package.name])
            for package in sorted(packages, key=lambda each: (each.name, version_key(each.version)))
            if package.name != OWN_PACKAGE
            and version_key(package.version) > version_key(self.installed.get(package.name, package.version))
        ]


class FakePackages:
    """The interface ``Packages``. The package ``kernel-core`` 6.2.0-1 brings the kernel ``6.2.0-1.x86_64``."""

    def __init__(self, state: FakeHostState) -> None:
        self._state = state

    def boot_id(self) -> str:
        """See ``Packages``."""
        return f"boot-{self.system().boots}"

    async def observe(self) -> HostSoftware:
        """See ``Packages``."""
        await self._state.apply_faults("packages.observe")
        return self._software(self.system())

    def _software(self, system: FakeSystem) -> HostSoftware:
        newest, kernel_package = system.find_newest_kernel()
        reasons = {
            name
            for name in system.installed_since_boot
            if needs_reboot([name]) or kernels.replaces_kernel([name], system.running_kernel)
        }
        events = self._state.section("happened").get("events", ())
        stops = {vm: number for number, vm, what in events if what in ("stopped", "undefined")}
        return HostSoftware(
            boot_id=self.boot_id(),
            running_kernel=system.running_kernel,
            manager=system.manager,
            default_kernel=system.default_kernel,
            newest_kernel=newest,
            kernel_package=kernel_package,
            tried_kernel=system.tried_kernel,
            drbd_module=system.installed.get(DRBD_MODULE, ""),
            reboot_reasons=tuple(sorted(reasons | ({kernel_package} if newest != system.running_kernel else set()))),
            vms_with_old_qemu=tuple(vm for vm in self._guests() if stops.get(vm, 0) <= system.old_qemus.get(vm, -1)),
            damage=system.damage,
            check=replace(system.check, waiting=tuple(system.newer(list(system.check.waiting)))),
        )

    async def request(self, job: PackageJob) -> None:
        """See ``Packages``."""
        await self._state.apply_faults("packages.request")
        with self.edit() as system:
            if job.id not in system.results:
                system.queue.append(msgspec.convert(msgspec.to_builtins(job), PackageJob))
                system.results[job.id] = JobResult("running")

    async def result(self, job_id: str) -> JobResult | None:
        """Let the oldest job take one step, and return how far this one has got."""
        await self._state.apply_faults("packages.result")
        with self.edit() as system:
            for job in system.queue[:1]:
                if not system.results[job.id].output:
                    system.results[job.id] = JobResult("running", output=_FIRST_OUTPUT[system.manager])
                elif job.action != system.hold:
                    result = await self._finish(system, system.queue.pop(0))
                    if job.action == "check":
                        system.check = system.check.after(result, int(self._state.now_s() * 1000))
                    software = self._software(system) if result.state == "done" else None
                    system.results[job.id] = replace(result, software=software)
            return system.results.get(job_id)

    async def drbd_problem(self, kernel: str) -> str:
        """See ``Packages``."""
        await self._state.apply_faults("packages.drbd_problem")
        fitting = self.system().kernels_with_drbd()
        return "" if kernel in fitting else describe_missing_module(kernel, fitting)

    async def reboot(self, boot_id: str, kernel: str = "") -> None:
        """See ``Packages``."""
        await self._state.apply_faults("packages.reboot")
        if boot_id == self.boot_id():
            self._require_no_installation()
            if kernel and kernel not in self.system().kernels:
                raise HostError("program-failed", f"the kernel {kernel} has no boot entry")
            await self._go_off(kernel, reboots=True)

    async def power_off(self, boot_id: str) -> None:
        """End all guests. The host counts as off until ``boot``."""
        await self._state.apply_faults("packages.power_off")
        if boot_id == self.boot_id():
            self._require_no_installation()
            await self._go_off("", reboots=False)

    async def _go_off(self, kernel: str, *, reboots: bool) -> None:
        for vm in self._guests():
            fake_boot.shut_guest_down(self._state, vm)
        if reboots:
            self.boot(kernel)
        else:
            with self.edit() as system:
                system.is_off = True

    async def keep_running_kernel(self) -> None:
        """See ``Packages``."""
        await self._state.apply_faults("packages.keep_running_kernel")
        with self.edit() as system:
            system.default_kernel = system.running_kernel

    # For tests:

    def system(self) -> FakeSystem:
        """Return a copy of the state."""
        return msgspec.convert(self._state.section("packages"), FakeSystem)

    @contextmanager
    def edit(self) -> Iterator[FakeSystem]:
        """Change the state."""
        with self._state.edit("packages") as section:
            system = msgspec.convert(section, FakeSystem)
            yield system
            section.update(msgspec.to_builtins(system))

    def publish(self, *packages: Package, requires: dict[str, str] | None = None) -> None:
        """Add packages to the host's repository. Each ``requires`` these others in at least these versions."""
        with self.edit() as system:
            system.repository += packages
            system.requirements |= {package.full_name: requires for package in packages if requires}

    def use_apt(self, kernel: str, installed: dict[str, str]) -> None:
        """Make this a host with Debian, which runs this kernel, and has these versions of packages."""
        with self.edit() as system:
            system.manager, system.installed, system.kernels = "apt", installed, [kernel]
            system.running_kernel = system.default_kernel = kernel

    def boot(self, kernel: str = "") -> None:
        """Boot, also as after a power failure. An installation that has begun leaves ``damage``."""
        fake_boot.lose_power(self._state)
        with self.edit() as system:
            for job in system.queue:
                output = system.results[job.id].output
                system.results[job.id] = JobResult("interrupted", INTERRUPTED, output=output)
                if job.action == "install" and output:
                    names = " ".join(package.name for package in job.packages)
                    system.damage = f"an unfinished installation has left these packages incomplete: {names}"
            if kernel not in ("", system.default_kernel):
                system.tried_kernel = kernel
            is_usable = kernel and kernel not in system.unbootable_kernels
            system.running_kernel = kernel if is_usable else system.default_kernel
            system.boots += 1
            system.is_off, system.queue, system.installed_since_boot, system.old_qemus = False, [], [], {}
        with self._state.edit("facts") as facts:
            facts["kernel"] = system.running_kernel

    async def _finish(self, system: FakeSystem, job: PackageJob) -> JobResult:
        """It never lets another task run, which could change the state meanwhile."""
        if system.manager == "apt":
            result, transaction = await fake_apt.FakeApt(system).carry_out(job)
            for package in transaction:
                self._install(system, package)
            return result
        solver = Solver(system.installed, system.repository, system.requirements, job.exclude)
        offered, wanted = system.newer(solver.offered), system.newer(list(job.packages))
        missing = {each.full_name for each in wanted} - {each.full_name for each in offered}
        reason = system.failures.get(job.action) or (system.damage if job.action == "install" else "")
        if reason := reason or (f"no repository of this host has {', '.join(sorted(missing))}" if missing else ""):
            return JobResult("failed", reason, output=f"Error: {reason}\n")
        if job.action == "check":
            vulnerable = {each.name for each in offered if each.is_security}
            wanted = list({each.name: replace(each, is_security=each.name in vulnerable) for each in offered}.values())
        problems = [] if job.action == "check" else solver.find_uninstallable(wanted)
        if job.action == "install":
            if problems:
                return JobResult("failed", problems[0].reason, output=f"Error: {problems[0].reason}\n")
            for package in solver.with_requirements(wanted):
                self._install(system, package)
        wanted = [package for package in wanted if package not in (each.package for each in problems)]
        lines = "".join(f"  {package.full_name}\n" for package in wanted)
        output = f"Dependencies resolved.\n{lines}Complete!\n"
        return JobResult("done", packages=tuple(wanted), output=output, uninstallable=tuple(problems))

    def _install(self, system: FakeSystem, package: Package) -> None:
        system.add(package)
        system.default_kernel = min(system.default_kernel, system.running_kernel, key=version_key)
        if replaces_qemu([package.name]):
            last_event: int = self._state.section("happened").get("last", 0)
            system.old_qemus = dict.fromkeys(self._guests(), last_event)

    def _guests(self) -> list[str]:
        return fake_boot.guests_of(self._state)

    def _require_no_installation(self) -> None:
        system = self.system()
        if system.locked_by or any(job.action == "install" for job in system.queue):
            raise HostError("program-failed", f"{system.manager} is installing packages; try again when it has ended")
