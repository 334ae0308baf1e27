<domain xmlns:girginosvm="urn:girginosvm:machine:1" xmlns:girginosvm-nesting="urn:girginosvm:nesting:1" type="kvm">
  <name>web01-0192f0c1</name>
  <uuid>0192f0c1-1111-7222-8333-444455556666</uuid>
  <title>Web server</title>
  <metadata>
    <girginosvm:machine id="0192f0c1-1111-7222-8333-444455556666" generation="3" epoch="2" reboots="0" />
    <girginosvm-nesting:nesting allowed="no" />
  </metadata>
  <memory unit="KiB">68157440</memory>
  <currentMemory unit="KiB">68157440</currentMemory>
  <vcpu placement="static">4</vcpu>
  <os firmware="efi">
    <type arch="x86_64" machine="q35">hvm</type>
    <firmware>
      <feature enabled="yes" name="enrolled-keys" />
      <feature enabled="yes" name="secure-boot" />
    </firmware>
    <boot dev="hd" />
  </os>
  <features>
    <acpi />
    <apic />
    <smm state="on" />
  </features>
  <cpu mode="host-passthrough" check="none" migratable="on">
    <feature policy="disable" name="svm" />
    <feature policy="disable" name="vmx" />
    <topology sockets="2" cores="1" threads="2" />
    <numa>
      <cell id="0" cpus="0,1" memory="33554432" unit="KiB" />
      <cell id="1" cpus="2,3" memory="34603008" unit="KiB" />
    </numa>
  </cpu>
  <clock offset="utc">
    <timer name="rtc" tickpolicy="catchup" />
    <timer name="pit" tickpolicy="delay" />
    <timer name="hpet" present="no" />
  </clock>
  <on_poweroff>destroy</on_poweroff>
  <on_reboot>restart</on_reboot>
  <on_crash>destroy</on_crash>
  <pm>
    <suspend-to-mem enabled="no" />
    <suspend-to-disk enabled="no" />
  </pm>
  <devices>
    <disk type="file" device="disk">
      <driver name="qemu" type="qcow2" discard="unmap" detect_zeroes="unmap" iothread="1" io="io_uring" />
      <source file="/srv/pool/web01.qcow2" />
      <target dev="vda" bus="virtio" />
      <serial>root</serial>
    </disk>
    <disk type="file" device="disk">
      <driver name="qemu" type="raw" />
      <source file="/srv/seeds/web01.iso" />
      <target dev="vdb" bus="virtio" />
      <readonly />
    </disk>
    <controller type="usb" model="qemu-xhci" />
    <controller type="pci" index="0" model="pcie-root" />
    <controller type="pci" index="1" model="pcie-root-port" />
    <controller type="pci" index="2" model="pcie-root-port" />
    <controller type="pci" index="3" model="pcie-root-port" />
    <controller type="pci" index="4" model="pcie-root-port" />
    <controller type="pci" index="5" model="pcie-root-port" />
    <controller type="pci" index="6" model="pcie-root-port" />
    <controller type="pci" index="7" model="pcie-root-port" />
    <controller type="pci" index="8" model="pcie-root-port" />
    <controller type="pci" index="9" model="pcie-root-port" />
    <controller type="pci" index="10" model="pcie-root-port" />
    <controller type="pci" index="11" model="pcie-root-port" />
    <interface type="bridge">
      <mac address="52:54:00:00:00:02" />
      <source bridge="br9" />
      <target dev="gvm0192f0c1b" />
      <model type="virtio" />
      <mtu size="9000" />
      <driver queues="4" rx_queue_size="1024" />
    </interface>
    <serial type="unix">
      <source mode="bind" path="/run/vm/web01.serial" />
      <log file="/srv/log/web01.log" append="on" />
      <target type="isa-serial" port="0" />
    </serial>
    <channel type="unix">
      <target type="virtio" name="org.qemu.guest_agent.0" />
    </channel>
    <input type="tablet" bus="usb" />
    <graphics type="vnc">
      <listen type="socket" socket="/run/vm/web01.vnc" />
    </graphics>
    <video>
      <model type="vga" />
    </video>
    <memballoon model="virtio">
      <stats period="10" />
    </memballoon>
    <rng model="virtio">
      <backend model="random">/dev/urandom</backend>
    </rng>
    <panic model="isa" />
    <tpm model="tpm-crb">
      <backend type="emulator" version="2.0" />
    </tpm>
  </devices>
  <iothreads>1</iothreads>
  <memoryBacking>
    <hugepages>
      <page size="1048576" unit="KiB" />
    </hugepages>
    <source type="memfd" />
  </memoryBacking>
  <cputune>
    <vcpupin vcpu="0" cpuset="4" />
    <vcpupin vcpu="1" cpuset="12" />
    <vcpupin vcpu="2" cpuset="5" />
    <vcpupin vcpu="3" cpuset="13" />
    <emulatorpin cpuset="4,5,12,13" />
    <iothreadpin iothread="1" cpuset="4,5,12,13" />
  </cputune>
  <numatune>
    <memory mode="strict" nodeset="1" />
  </numatune>
</domain>
