"""Hosts with an emulated IOMMU and devices for guests: QEMU's ``edu``, a network card with SR-IOV, and a USB tablet."""

from __future__ import annotations

from pathlib import Path

from tests.support.lab.drbd_nodes import PatientNode
from tests.support.lab.guest_image import build_cached
from tests.support.lab.kernel_cluster import build_guest
from tests.support.lab.kernel_host import KERNEL_OPTIONS, KernelHost
from tests.support.lab.kernel_network import ReplicationSwitch

GUEST = Path(__file__).with_name("device_guest.S")
EDU, CARD, FUNCTION, TABLET = "1234:11e8", "8086:10c9", "8086:10ca", "056a:0000"
SECOND_FUNCTION = "1b36:0005"
CARD_INTERFACE = "eth2"
# Without udev, nothing else loads the drivers.
SET_UP = f"""
modprobe --all vfio_pci vfio_iommu_type1 igb xhci_pci 8021q
ip link set {CARD_INTERFACE} addrgenmode none up
echo 2 >/sys/class/net/{CARD_INTERFACE}/device/sriov_numvfs
until grep -q 1 /sys/class/net/{CARD_INTERFACE}/carrier; do sleep 1; done
"""


class DeviceHost(KernelHost):
    """Its ``edu`` has another address on each host, and a second function. Another one shares its group with a disk."""

    boot_timeout_s = 600
    has_full_kernel = True
    kernel_options = KERNEL_OPTIONS.replace("acpi=off", "intel_iommu=on iommu=pt")
    board_options = ("-machine", "q35", "-device", "intel-iommu,intremap=on")

    @property
    def edu_address(self) -> str:
        """The address of the ``edu`` that a guest can have."""
        return f"0000:00:1{self.name.removeprefix('h')}.0"

    def start(self) -> None:
        super().start()
        self.run("sh", "-ec", SET_UP, timeout=300)

    def _qemu_options(self, kernel: Path) -> tuple[str, ...]:
        devices = (
            f"edu,addr={self.edu_address[-4:]},multifunction=on",
            f"pci-testdev,addr={self.edu_address[-4:-1]}1",
            "edu,addr=18.0,multifunction=on",
            "virtio-blk-pci,addr=18.1,drive=empty",
            "pcie-root-port,id=card,addr=19.0,chassis=1",
            "igb,bus=card",
            "qemu-xhci,addr=1a.0",
            "usb-wacom-tablet",
        )
        return (
            *super()._qemu_options(kernel),
            *("-blockdev", "null-co,node-name=empty,read-zeroes=on"),
            *(word for device in devices for word in ("-device", device)),
        )


class DeviceNode(PatientNode):
    """girginosvm and libvirt in such a host."""

    start_script = f"export GIRGINOSVM_UPLINK={CARD_INTERFACE}{PatientNode.start_script}"

    def __init__(self, state: Path, switch: ReplicationSwitch, number: int) -> None:
        self.host = self.kernel = DeviceHost(state / f"h{number}", switch, f"h{number}", memory_mib=2048)
        self.root = Path("/")


def device_guest() -> Path:
    """Return the qcow2 image of the guest that lists its PCI devices."""
    return build_cached("device-guest.qcow2", (GUEST,), lambda directory: build_guest(directory, source=GUEST))
