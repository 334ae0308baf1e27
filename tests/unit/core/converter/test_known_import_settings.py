"""Each setting that a reader lists as known has a row here, which compares its value with what the new VM gets."""

import re
from collections import defaultdict
from typing import NamedTuple
from xml.etree.ElementTree import fromstring

import pytest

from girginosvm.core.converter.settings import Known
from girginosvm.daemon.converter import esxi_settings, libvirt_settings, proxmox_settings
from girginosvm.hypervisor.storage.image_files import ovf_settings
from tests.support.import_files import item
from tests.support.import_sources import UUID
from tests.support.imported_settings import from_esxi, from_libvirt, from_ovf, from_proxmox, ovf_keys


class Row(NamedTuple):
    """``paths`` are in the definition of the new VM. ``notes`` has a part of each further note."""

    settings: str
    is_changed: bool | None
    paths: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()


def taken(settings, *paths, notes=()):
    """The VM differs from one whose source lacks these settings."""
    return Row(settings, True, paths, notes)


def same(settings, *paths):
    """Each VM has that. Without paths the settings are harmless: they are about the board or the source's host."""
    return Row(settings, False, paths)


def noted(settings, *notes):
    return Row(settings, None, notes=notes)


def lost(settings, names):
    return Row(settings, None, notes=(f"not taken over: {names}",))


def devices(xml):
    return f"<devices>{xml}</devices>"


OTHER_MAC = "02:00:00:00:00:07"
HAS_MAC = f".//mac[@address='{OTHER_MAC}']"
HAS_UUID = f"stored[@uuid='{UUID}']"
UEFI, SECURE_BOOT = "os[@firmware='efi']", ".//feature[@name='enrolled-keys'][@enabled='yes']"
WINDOWS, NESTED = "features/hyperv", "stored[@nested='True']"
DOWN, AGENT = ".//link[@state='down']", ".//target[@name='org.qemu.guest_agent.0']"
UEFI_NOTE, TPM_NOTE, NESTED_NOTE = "UEFI boot entries", "the keys in the TPM", "the VM gets nested"
TWO_DISKS = ("the disks may get other", "these disks get new serial")
SHARED = "another VM may write to these disks"

PROXMOX = (
    taken("name=db description=Shop tags=a;b", "stored[@name='db'][@notes='Shop'][@tags='a b']"),
    taken("protection=1 startup=order=2,up=30", "stored[@locked='True'][@start='2 30']"),
    taken("bios=ovmf efidisk0=local:1,pre-enrolled-keys=1", UEFI, SECURE_BOOT, notes=(UEFI_NOTE,)),
    taken("sockets=4 cores=1 vcpus=3 memory=2048", "vcpu[.='3']", "memory[.='2097152']"),
    taken("cores=4", "vcpu[.='4']", notes=("the number of CPU sockets changes from 1 to 4",)),
    taken("ostype=win11 cores=4", WINDOWS, "clock[@offset='localtime']", "cpu/topology[@sockets='1'][@cores='4']"),
    noted("ostype=win11 sockets=2", "the number of CPU sockets changes from 2 to 1"),
    taken(f"smbios1=uuid={UUID}", HAS_UUID),
    taken("ipconfig0=ip=192.0.2.5/24", "stored[@addresses='192.0.2.5']"),
    *(
        taken(f"virtio1=local:b {order}", ".//disk[1]/source[@file='/local:b']", notes=TWO_DISKS)
        for order in ("boot=order=virtio1;net0", "boot=cdn bootdisk=virtio1")
    ),
    lost("boot=ncd", "boot"),
    *(noted(f"{bus}0=DISK", f"the source has: {bus}, virtio", *TWO_DISKS) for bus in ("ide", "sata", "scsi")),
    taken(
        "virtio0=none scsi0=DISK scsihw=virtio-scsi-pci sata1=local:b,media=cdrom bootdisk=scsi0 name=db",
        ".//target[@bus='virtio']",
        notes=("on virtio, /dev/sda", "has: scsi", "source: sata1", TWO_DISKS[1]),
    ),
    taken("virtio0=volume=local:b,format=qcow2,size=1G,media=disk", ".//driver[@type='qcow2']"),
    taken("virtio0=DISK,iops=500,mbps=9", ".//total_iops_sec[.='500']", f".//total_bytes_sec[.='{9 << 20}']"),
    noted("virtio0=DISK,mbps=1.5", "rounded to whole MiB/s or Mbit/s: virtio0.mbps"),
    taken("virtio0=DISK,serial=A1", ".//serial[.='A1']"),
    *(same(f"virtio0=DISK,cache={mode}") for mode in ("none", "writeback", "unsafe")),
    same(
        "virtio0=DISK,aio=native,discard=on,detect_zeroes=1,iothread=1,queues=4,replicate=0",
        ".//driver[@discard='unmap']",
    ),
    same("virtio0=DISK,ssd=0,backup=1,ro=0,shared=0,snapshot=0"),
    lost("virtio0=DISK,ssd=1,cache=directsync,ro=1", "virtio0.ssd, virtio0.cache, virtio0.ro"),
    taken(
        f"net0=model=e1000e,macaddr={OTHER_MAC},bridge=b,tag=7", HAS_MAC, ".//*[@bridge='b.7']", ".//*[@type='e1000e']"
    ),
    taken("net0=NIC,rate=12.5,link_down=1,trunks=10;20", ".//inbound[@average='13125']", DOWN, "*[@vlans='10,20']"),
    same("net0=NIC,queues=4,firewall=0,mtu=1500"),
    noted("net0=rtl8139", "the source has: rtl8139"),
    noted("net1=e1000e", "the source has: e1000e, virtio"),
    noted("{hostpci,usb,unused,virtiofs,parallel}0=a", "source: hostpci0, usb0, unused0, virtiofs0, parallel0"),
    taken("tpmstate0=local:1,version=v2.0", ".//backend[@version='2.0']", notes=(TPM_NOTE,)),
    noted("tpmstate0=local:1,version=v1.2", TPM_NOTE, "not taken over: tpmstate0"),
    noted("onboot=1", "the source starts automatically"),
    noted("parent=old vmstate=local:1 running{cpu,machine}=a", "the source is hibernated"),
    noted(
        "ide2=local:cloudinit ci{user,password,type,custom,upgrade}=a {sshkeys,nameserver,searchdomain}=a",
        "the cloud-init drive",
        "source: ide2",
    ),
    same(
        "agent=1,fstrim_cloned_disks=1 rng0=source=/dev/urandom tablet=1", AGENT, ".//rng", ".//input[@type='tablet']"
    ),
    same("serial0=socket vga=std acpi=1 kvm=1", ".//serial[@type='unix']", ".//model[@type='vga']", "features/acpi"),
    same("arch=x86_64 reboot=1 numa=0 balloon=0", "os/type[@arch='x86_64']", "on_reboot[.='restart']"),
    same("template=0 freeze=0 hotplug=disk,cpu keyboard=en-us lock=backup vmgenid=1 autostart=1"),
    same("{meta,digest,vmstatestorage,migrate_speed,migrate_downtime}=1"),
    lost("agent=1,freeze-fs-on-backup=0 rng0=/dev/hwrng tablet=0 keyboard=tr", "agent, rng0, tablet, keyboard"),
    lost("agent=1,type=isa rng0=max_bytes=8,source=/dev/urandom", "agent, rng0"),
    lost("ostype=win11 vmgenid=1", "vmgenid"),
)

ESXI = (
    taken(".encoding=UTF-8 displayName=db annotation=Shop", "stored[@name='db'][@notes='Shop']"),
    taken("numvcpus=2 cpuid.coresPerSocket=1 memSize=2048", "vcpu[.='2']", "memory[.='2097152']"),
    noted("numvcpus=4 cpuid.coresPerSocket=2", "the number of CPU sockets changes from 2 to 4"),
    noted("numvcpus=4 guestOS=windows9-64", "the number of CPU sockets changes from 4 to 1"),
    taken("guestOS=windows9-64", WINDOWS),
    taken("firmware=efi uefi.secureBoot.enabled=TRUE nvram=a.nvram", UEFI, SECURE_BOOT, notes=(UEFI_NOTE,)),
    taken("uuid.bios=52~0c~1f~5e~3b~7a~1d~4c-9e~2f~01~23~45~67~89~ab", HAS_UUID),
    taken("vhv.enable=TRUE", NESTED, notes=(NESTED_NOTE,)),
    taken("sched.sata0:0.throughputCap=300", ".//total_iops_sec[.='300']"),
    *(
        taken(
            f"{bus}1.{{present=TRUE,virtualDev=a}} {bus}1:0.{{present=TRUE,fileName=b.vmdk,deviceType=disk}} "
            f"bios.hddOrder={bus}1:0",
            ".//disk[1]/source[@file='/b.vmdk-flat']",
            notes=(*TWO_DISKS, *([] if bus == "sata" else ["all disks become"])),
        )
        for bus in ("scsi", "sata", "nvme", "ide")
    ),
    noted("sata0:0.sharing=multi-writer", f"{SHARED}: sata0:0"),
    *(noted(f"sata0.sharedBus={kind}", f"{SHARED}: sata0:0") for kind in ("virtual", "physical")),
    taken(
        f"ethernet0.{{addressType=static,address={OTHER_MAC},networkName=a,startConnected=FALSE}}",
        HAS_MAC,
        DOWN,
        ".//*[@bridge='a']",
    ),
    *(taken(f"ethernet0.{key}=a", ".//*[@bridge='a']") for key in ("dvs.portgroupId", "opaqueNetwork.id")),
    same("ethernet0.virtualDev=e1000e", ".//model[@type='e1000e']"),
    noted("ethernet0.virtualDev=vmxnet3", "the source has: vmxnet3"),
    noted("{pciPassthru,serial,parallel,nvdimm}0.present=TRUE", "source: nvdimm0, parallel0, pcipassthru0, serial0"),
    taken("vtpm.present=TRUE", ".//tpm", notes=(TPM_NOTE,)),
    noted("checkpoint.vmState=a.vmss", "the source is hibernated"),
    same("sound.present=FALSE sched.mem.{shares=normal,min=0,minSize=0,max=unlimited} disk.EnableUUID=FALSE"),
    same("sched.cpu.{affinity=all,latencySensitivity=normal,units=mhz} sata0.sharedBus=none"),
    same("sata0:0.{mode=persistent,sharing=none,redo=,ctkEnabled=TRUE} sata0.{pciSlotNumber,sasWWID}=1"),
    same("{pciBridge,vmci,hpet,floppy}0.present=TRUE {usb,usb_xhci,ehci}:1.{present,deviceType,port,parent,speed}=1"),
    same("ethernet0.{uptCompatibility,wakeOnPcktRcv,allowGuestConnectionControl}=TRUE {vcpu,mem}.hotadd=TRUE"),
    same("{config,virtualHW,svga,mks,gui,tools,toolScripts,toolsInstallManager,powerType,vmotion,migrate,replay}.a=1"),
    same("{numa.autosize,sched.swap,RemoteDisplay,log,vmxstats,{host,guest,user}CPUID,guestinfo.vmtools}.a=1"),
    same("{uuid.{location,action},vc.uuid,vm.{createDate,genid},monitor.phys_bits_used,bios.bootRetry.delay}=1"),
    same("{cleanShutdown,softPowerOff,extendedConfigFile,evcCompatibilityMode,ctkEnabled,chipset.onlineStandby}=1"),
    same("guestInfo.detailed.data=a tools.syncTime=FALSE"),
    lost("{tools.syncTime,mks.enable3d}=TRUE", "tools.synctime, mks.enable3d"),
    lost("RemoteDisplay.vnc.enabled=TRUE floppy0.fileType=file", "remotedisplay.vnc.enabled, floppy0.filetype"),
    lost("guestOS=windows9-64 vm.genid=1", "vm.genid"),
)

HYPERV = "".join(
    f"<{name} state='on'/>" for name in ("relaxed", "vapic", "vpindex", "runtime", "synic", "tlbflush", "ipi")
)
HYPERV = f"""<features><hyperv mode='custom'>{HYPERV}<spinlocks state='on' retries='8191'/>
    <stimer state='on'><direct state='on'/></stimer></hyperv></features>"""
PLACE = "<address type='pci' slot='0x03'/><alias name='ua-a'/>"
LIBVIRT = (
    taken("<name>db</name><title>a</title><description>b</description>", "stored[@name='db'][@notes='a\nb']"),
    taken(f"<uuid>{UUID}</uuid>", HAS_UUID),
    taken(f"<uuid>{UUID.replace('5e', '11')}</uuid><hwuuid>{UUID}</hwuuid>", HAS_UUID),
    taken(
        "<memory unit='KiB' dumpCore='off'>131072</memory><currentMemory unit='KiB'>131072</currentMemory>",
        "memory[.='131072']",
    ),
    lost("<currentMemory>131072</currentMemory>", "currentMemory"),
    taken("<vcpu placement='static' current='2'>4</vcpu>", "vcpu[.='2']"),
    lost("<vcpu cpuset='2'>1</vcpu>", "vcpu@cpuset"),
    noted("<vcpu>4</vcpu><cpu><topology cores='2' threads='2'/></cpu>", "changes from 1 to 4", "not taken over: cpu"),
    taken(
        """<os firmware='efi'><firmware><feature enabled='yes' name='enrolled-keys'/></firmware><nvram>/v</nvram>
        <loader type='pflash' readonly='yes' secure='yes' format='raw'>/c</loader></os>
        <features><smm state='on'/></features>""",
        UEFI,
        SECURE_BOOT,
        "features/smm[@state='on']",
        notes=(UEFI_NOTE,),
    ),
    lost("<os><loader type='rom'>/bios</loader><bootmenu enable='yes'/></os>", "os/loader@type, os/bootmenu@enable"),
    same("<os><type arch='x86_64' machine='pc-q35-8.2'/><bootmenu enable='no'/></os>", "os/type[@machine='q35']"),
    lost("<os><type arch='x86_64' machine='pc-i440fx-8.2'/></os>", "os/type@machine"),
    same("<os><boot dev='fd'/><boot dev='cdrom'/><boot dev='hd'/></os>", "os/boot[@dev='hd']"),
    lost("<os><boot dev='network'/></os>", "os/boot"),
    noted("<os><kernel>/k</kernel><initrd>/i</initrd><cmdline>a</cmdline></os>", "source: kernel"),
    taken(
        f"{HYPERV}<clock offset='localtime'><timer name='hypervclock' present='yes'/></clock>",
        *(f"{WINDOWS}/{each.tag}[@state='on']" for each in fromstring(HYPERV)[0]),
        ".//stimer/direct",
        "clock[@offset='localtime']/timer[@name='hypervclock']",
    ),
    lost(f"{HYPERV}<clock offset='utc'/><genid/>", "clock, genid"),
    lost("<clock offset='localtime'><timer name='hpet' present='yes'/></clock>", "clock/timer/hpet@present, clock"),
    same(
        """<clock offset='utc'><timer name='rtc' tickpolicy='catchup'/><timer name='pit' tickpolicy='delay'/>
        <timer name='hpet' present='no'/></clock>""",
        "clock[@offset='utc']",
        ".//*[@tickpolicy='catchup']",
        ".//*[@tickpolicy='delay']",
        ".//*[@present='no']",
    ),
    same(
        "<on_poweroff>destroy</on_poweroff><on_reboot>restart</on_reboot><on_crash>destroy</on_crash>",
        "on_poweroff[.='destroy']",
        "on_reboot[.='restart']",
        "on_crash[.='destroy']",
    ),
    same("<on_crash>restart</on_crash>"),  # the node starts a VM that has crashed
    lost(
        "<on_crash>preserve</on_crash><pm><suspend-to-mem enabled='yes'/></pm>", "on_crash, pm/suspend-to-mem@enabled"
    ),
    same("<pm><suspend-to-mem enabled='no'/><suspend-to-disk enabled='no'/></pm>", "pm/suspend-to-disk[@enabled='no']"),
    same("<features><acpi/><apic/><pae/><vmport state='off'/></features>", "features/acpi", "features/apic"),
    same("""<metadata><a b='c'/></metadata><resource><partition>/machine</partition></resource><genid/>
        <seclabel type='dynamic'/><iothreads>2</iothreads>"""),
    same(devices("<emulator>/qemu</emulator><controller type='usb'><master/></controller><audio id='1' type='none'/>")),
    noted(
        devices("<hostdev mode='subsystem'/><filesystem/><disk device='floppy'><source file='/f'/></disk>"),
        "source: hostdev, filesystem, floppy",
    ),
    taken(
        devices("<tpm model='tpm-crb'><backend type='emulator' version='2.0'/></tpm>"),
        ".//tpm[@model='tpm-crb']/backend[@version='2.0']",
        notes=(TPM_NOTE,),
    ),
    noted(
        devices("<tpm model='tpm-tis'><backend version='1.2'/></tpm>"),
        TPM_NOTE,
        "over: devices/tpm@model, devices/tpm/backend@version",
    ),
    same(
        devices("""<serial type='pty'><target type='isa-serial' port='0'><model name='isa-serial'/></target></serial>
        <console type='pty'><target type='serial' port='0'/></console>"""),
        ".//target[@type='isa-serial'][@port='0']",
    ),
    lost(
        devices("<serial type='pty'><target port='1'/></serial><console type='pty'><target type='virtio'/></console>"),
        "devices/serial/target@port, devices/console/target@type",
    ),
    same(
        devices(f"""<channel type='unix'><source mode='bind' path='/s'/>{PLACE}
        <target type='virtio' name='org.qemu.guest_agent.0'/></channel>"""),
        AGENT,
    ),
    lost(
        devices("<channel type='spicevmc'/><channel type='unix'><target name='other'/></channel>"),
        "devices/channel, devices/channel/target@name",
    ),
    same(
        devices("""<graphics type='vnc' port='-1' autoport='yes' listen='::1'><listen type='address'/></graphics>
        <video><model type='vga' vram='16384' heads='1' primary='yes'/></video>"""),
        ".//graphics[@type='vnc']",
        ".//video/model[@type='vga']",
    ),
    lost(
        devices("<graphics type='spice'/><graphics type='vnc' keymap='tr'/><video><model type='qxl'/></video>"),
        "devices/graphics, devices/graphics@keymap, devices/video/model@type",
    ),
    same(
        devices("""<memballoon model='virtio' freePageReporting='on'><stats period='5'/></memballoon>
        <panic model='isa'/><rng model='virtio'><backend model='random'>/dev/urandom</backend></rng>"""),
        ".//memballoon[@model='virtio']/stats",
        ".//panic[@model='isa']",
        ".//rng/backend[.='/dev/urandom']",
    ),
    lost(
        devices("<memballoon model='none'/><rng model='virtio'><backend>/dev/hwrng</backend></rng>"),
        "devices/memballoon, devices/rng/backend",
    ),
    same(
        devices("""<input type='mouse' bus='ps2'/><input type='keyboard'/><input type='tablet'/>
        <watchdog model='itco' action='reset'/>"""),
        ".//input[@type='tablet']",
        "os/type[@machine='q35']",
    ),
    lost(devices("<watchdog model='itco' action='poweroff'/>"), "devices/watchdog@action"),
    taken(
        """<disk type='block' device='disk'><driver name='qemu' type='qcow2'/><source dev='/b' index='1'/>
        <backingStore><source file='/base'/></backingStore><serial>A1</serial></disk>""",
        ".//driver[@type='qcow2']",
        ".//source[@file='/b']",
        ".//serial[.='A1']",
    ),
    taken("<disk type='volume'><source pool='p' volume='v'/></disk>", ".//source[@file='/volume']"),
    taken(
        devices("<disk type='file'><source file='/b'/><target dev='vdb' bus='virtio'/><boot order='1'/></disk>"),
        ".//disk[1]/source[@file='/b']",
        notes=TWO_DISKS,
    ),
    taken(
        "<disk><iotune><total_iops_sec>5</total_iops_sec><total_bytes_sec>2097152</total_bytes_sec></iotune></disk>",
        ".//total_iops_sec[.='5']",
        ".//total_bytes_sec[.='2097152']",
    ),
    noted("<disk><shareable/></disk>", f"{SHARED}: vda"),
    noted("<disk><target dev='vda' bus='ide'/></disk>", "the source has: ide"),
    *(same(f"<disk><driver cache='{mode}'/></disk>") for mode in ("default", "none", "writeback", "unsafe")),
    same(
        f"""<disk><driver io='native' discard='unmap' detect_zeroes='on' iothread='1' queues='2'/>{PLACE}
        <source file='/a'><seclabel relabel='no'/></source></disk>""",
        ".//driver[@discard='unmap']",
    ),
    lost(
        "<disk device='lun'><driver cache='directsync' error_policy='stop'/></disk>",
        "vda/@device, vda/driver@cache, vda/driver@error_policy",
    ),
    taken(
        f"""<interface type='network'><mac address='{OTHER_MAC}'/><source network='trunk' portgroup='dmz' portid='1'/>
        <model type='e1000e'/><link state='down'/></interface>""",
        HAS_MAC,
        ".//*[@bridge='trunk.dmz']",
        ".//model[@type='e1000e']",
        DOWN,
    ),
    taken(
        "<interface><vlan trunk='yes'><tag id='7' nativeMode='untagged'/><tag id='8'/></vlan></interface>",
        ".//*[@bridge='br0.7']",
        "stored[@vlans='8']",
    ),
    lost(
        "<interface><vlan trunk='yes'><tag id='7' nativeMode='tagged'/></vlan></interface>",
        "interface0/vlan/tag@nativeMode",
    ),
    taken(
        "<interface><bandwidth><inbound average='12500'/><outbound average='12500'/></bandwidth></interface>",
        ".//inbound[@average='12500']",
        ".//outbound[@average='12500']",
    ),
    lost("<interface><bandwidth><inbound floor='9'/></bandwidth></interface>", "interface0/bandwidth/inbound@floor"),
    taken(
        "<interface type='direct'><source dev='eno1' mode='private'/></interface>",
        ".//*[@bridge='eno1']",
        notes=("over: interface0/@type, interface0/source@mode",),
    ),
    same(f"""<interface><target dev='a'/><driver name='vhost' queues='2'/><rom bar='off' enabled='no'/>{PLACE}
        <mtu size='1500'/></interface>"""),
    lost(
        "<interface trustGuestRxFilters='yes'><rom file='/r'/></interface>",
        "interface0/@trustGuestRxFilters, interface0/rom@file",
    ),
)


def ovf_disk(keys="", **values):
    return item(17, HostResource="ovf:/disk/vmdisk0", **values).replace("</Item>", f"{ovf_keys(keys)}</Item>")


OVF = (
    taken(item(3, VirtualQuantity=2, VirtualQuantityUnits="count", CoresPerSocket=1), "vcpu[.='2']"),
    noted(item(3, VirtualQuantity=4, CoresPerSocket=4), "the number of CPU sockets changes from 1 to 4"),
    taken(
        item(4, VirtualQuantity=2, AllocationUnits="byte * 2^30", Reservation=0, Limit=-1, Weight=0),
        "memory[.='2097152']",
    ),
    lost(item(3, ElementName="CPU", Reservation=2000, Limit=3000), "CPU/reservation, CPU/limit"),
    *(
        taken(
            item(10, Connection="a", AutomaticAllocation="false", **{key: OTHER_MAC}),
            HAS_MAC,
            DOWN,
            ".//*[@bridge='a']",
        )
        for key in ("Address", "MACAddress")
    ),
    taken(item(10).replace("</Item>", f"{ovf_keys('connectable.startConnected=false')}</Item>"), DOWN),
    noted(item(10, ResourceSubType="VmxNet3"), "the source has: vmxnet3"),
    taken(
        item(20, InstanceID=3) + item(31, HostResource="ovf:/disk/vmdisk1", Parent=3, AddressOnParent=0),
        ".//disk[1]/source[@file='/b']",
        notes=TWO_DISKS[1:],
    ),
    *(noted(item(kind, InstanceID=3) + ovf_disk(Parent=3), f"has: {bus}") for kind, bus in ((5, "ide"), (6, "scsi"))),
    noted(ovf_disk("backing.sharing=sharingMultiWriter", ElementName="Quorum"), f"{SHARED}: Quorum"),
    same(ovf_disk("backing.sharing=sharingNone", Caption="a", Description="b", Limit=0)),
    same("".join(map(item, (14, 15, 16, 23, 24))), ".//controller[@type='usb']", ".//video"),
    noted(item(15, ElementName="CD", HostResource="ovf:/file/iso"), "the device CD is not imported"),
    taken(item(1, ResourceSubType="vmware.vtpm"), ".//tpm", notes=(TPM_NOTE,)),
    same(item(1, ResourceSubType="vmware.vmci") + item(1, ResourceSubType="vmware.nvdimm.controller")),
    taken(ovf_keys("nestedHVEnabled=true"), NESTED, notes=(NESTED_NOTE,)),
    *(
        taken(ovf_keys(f"firmware=efi nvram=a {key}=true"), UEFI, SECURE_BOOT, notes=(UEFI_NOTE,))
        for key in ("bootOptions.efiSecureBootEnabled", "uefi.secureBoot.enabled")
    ),
    same(ovf_keys("{tools,powerOpInfo,slotInfo,svga,connectable,vmotion,migrate,pciBridge0,hpet0}.a=1")),
    same(ovf_keys("ethernet0.pciSlotNumber=192")),
    same(ovf_keys("{{cpu,memory}HotAdd,wakeOnLan,uptCompatibility,ehci}Enabled=true flags.vbsEnabled=false")),
    same(ovf_keys("{videoRamSizeInKB,numDisplays,graphicsMemorySizeInKB,use3dRenderer,useAutoDetect}=1")),
    same(ovf_keys("{autoConnectDevices,simultaneousThreads}=1 cpu.shares.{shares=1000,level=normal}")),
    lost(ovf_keys("{tools.syncTimeWithHost,cpuHotRemoveEnabled}=true"), "tools.syncTimeWithHost, cpuHotRemoveEnabled"),
    lost(ovf_keys("numDisplays=2"), "numDisplays"),
    taken("<OperatingSystemSection ovf:id='103'/>", WINDOWS),
    taken("<AnnotationSection><Annotation>Shop</Annotation></AnnotationSection>", "stored[@notes='Shop']"),
    same("<ProductSection><Vendor>a</Vendor></ProductSection><StorageSection/><StorageGroupSection/>"),
    lost("<EulaSection/>", "eulasection"),
)

READERS = {
    "proxmox": (from_proxmox, proxmox_settings, PROXMOX),
    "esxi": (from_esxi, esxi_settings, ESXI),
    "libvirt": (from_libvirt, libvirt_settings, LIBVIRT),
    "ovf": (from_ovf, ovf_settings, OVF),
}


def faults(row, usual, found):
    definition, notes = fromstring(found.definition), found.notes - usual.notes
    if row.is_changed not in (None, found.definition != usual.definition):
        yield "the VM is the usual one" if row.is_changed else "the VM is not the usual one"
    yield from (f"the VM lacks {path}" for path in row.paths if definition.find(path) is None)
    yield from (f"no note says: {text}" for text in row.notes if not any(text in note for note in notes))
    yield from (f"unexpected: {note}" for note in notes if not any(says(note, text) for text in row.notes))


def says(note, text):
    """A list of lost settings must be complete."""
    return note.endswith(text) if "not taken over" in note else text in note


@pytest.mark.parametrize("platform", READERS)
def test_new_vm_has_the_value_of_a_setting_or_a_note(platform):
    read, _, rows = READERS[platform]
    usual = read("")
    assert "not taken over" not in str(usual.notes)
    assert [(row.settings, fault) for row in rows for fault in faults(row, usual, read(row.settings))] == []


def alternatives(word):
    """Return a pattern for each alternative of a word, so that a new one needs a row, too."""
    if not (found := re.search(r"\(([^()]*\|[^()]*)\)", word)):
        return {word}
    return {each for part in found[1].split("|") for each in alternatives(word.replace(found[0], part, 1))}


@pytest.mark.parametrize("platform", READERS)
def test_each_known_setting_has_a_row(platform, monkeypatch):
    read, module, rows = READERS[platform]
    seen, has = defaultdict(set), Known.has

    def record(known, name, value=""):
        if is_known := has(known, name, value):
            seen[known] |= {name, f"{name}={value}"}
        return is_known

    monkeypatch.setattr(Known, "has", record)
    for row in rows:
        read(row.settings)
    lists = [each for each in vars(module).values() if isinstance(each, Known)]
    entries = [(known, pattern) for known in lists for word in known.words for pattern in sorted(alternatives(word))]
    assert len(entries) > 50
    assert [each for known, each in entries if not any(re.fullmatch(each, text, re.I) for text in seen[known])] == []
