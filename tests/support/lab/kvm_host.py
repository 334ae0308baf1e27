"""An emulated host with a real /dev/kvm: QEMU emulates AMD-V, and the host's kernel loads kvm_amd.

It needs no KVM on this machine. A guest with UEFI ends the QEMU of the host, so its guests start with BIOS.
"""

from __future__ import annotations

from typing import Final

from tests.support.lab.kernel_host import KERNEL_OPTIONS, KernelHost

# Even if this machine has KVM, because that may lack nested virtualization. QEMU warns of features that it leaves out.
AMD_PROCESSOR: Final = ("-accel", "tcg", "-cpu", "EPYC,+svm,+npt")
# QEMU runs as root, since these hosts have no cgroups and their devices no other owner.
QEMU_CONF: Final = (
    'user = "root"\ngroup = "root"\nsecurity_driver = "none"\ncgroup_controllers = []\nremember_owner = 0\n'
)
_START_LIBVIRT: Final = """
modprobe --all tun bridge
ip link add br-vsw up type bridge
mkdir -p /run/libvirt /var/log/libvirt
printf '%s' "$1" >/etc/libvirt/qemu.conf
virtlogd --daemon
libvirtd --daemon
virsh capabilities >/dev/null
"""


class KvmHost(KernelHost):
    """When it is ready, it has KVM and vhost-net."""

    boot_timeout_s = 400
    # Without ACPI the kernel finds no APIC and no frequency of its clock, and KVM then never enters a guest.
    kernel_options = KERNEL_OPTIONS.replace(" acpi=off", "")

    def wait_ready(self) -> None:
        super().wait_ready()
        self.run("modprobe", "--all", "kvm_amd", "vhost_net", timeout=300)

    def start_libvirt(self) -> None:
        """Create the bridge ``br-vsw``, start libvirt, and wait until it has examined QEMU."""
        self.run("sh", "-ec", _START_LIBVIRT, "sh", QEMU_CONF, timeout=600)

    def _processor_options(self) -> tuple[str, ...]:
        return AMD_PROCESSOR
