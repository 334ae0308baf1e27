<?xml version="1.0" encoding="utf-8"?>
<policy target="ACCEPT">
  <description>Packets to VMs are left to the filters of girginosvm.</description>
  <ingress-zone name="ANY"/>
  <egress-zone name="girginosvm"/>
</policy>
