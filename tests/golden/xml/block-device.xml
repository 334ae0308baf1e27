<domain xmlns:girginosvm="urn:girginosvm:machine:1" xmlns:girginosvm-nesting="urn:girginosvm:nesting:1" type="qemu">
  <name>web01-0192f0c1</name>
  <uuid>0192f0c1-1111-7222-8333-444455556666</uuid>
  <metadata>
    <girginosvm:machine id="0192f0c1-1111-7222-8333-444455556666" generation="3" epoch="0" reboots="0" addresses="52:54:00:00:00:01=198.51.100.10" />
    <girginosvm-nesting:nesting allowed="no" />
  </metadata>
  <memory unit="KiB">8388608</memory>
  <currentMemory unit="KiB">8388608</currentMemory>
  <vcpu placement="static">4</vcpu>
  <os>
    <type arch="x86_64" machine="q35">hvm</type>
    <boot dev="hd" />
  </os>
  <features>
    <acpi />
    <apic />
  </features>
  <cpu mode="maximum" check="none">
    <feature policy="disable" name="svm" />
    <feature policy="disable" name="vmx" />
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
    <disk type="block" device="disk">
      <driver name="qemu" type="raw" discard="unmap" detect_zeroes="unmap" cache="none" io="native" error_policy="stop" rerror_policy="stop" iothread="1" />
      <source dev="/dev/drbd5" />
      <target dev="vda" bus="virtio" />
      <serial>root</serial>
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
    <interface type="bridge">
      <mac address="52:54:00:00:00:01" />
      <source bridge="br-vsw" />
      <target dev="gvm0192f0c1a" />
      <model type="virtio" />
      <driver queues="4" />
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
    <memballoon model="virtio" freePageReporting="on">
      <stats period="10" />
    </memballoon>
    <rng model="virtio">
      <backend model="random">/dev/urandom</backend>
    </rng>
    <panic model="isa" />
  </devices>
  <iothreads>1</iothreads>
</domain>
