<?xml version="1.0" encoding="utf-8"?>
<!-- Each policy has a priority of its own: firewalld 2.3 loses the order of its rules when two are equal. -->
<policy priority="-2" target="ACCEPT">
  <description>Packets to VMs are left to the filters of girginosvm.</description>
  <ingress-zone name="ANY"/>
  <egress-zone name="girginosvm"/>
</policy>
