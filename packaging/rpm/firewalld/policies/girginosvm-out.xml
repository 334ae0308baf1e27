<?xml version="1.0" encoding="utf-8"?>
<policy target="ACCEPT">
  <description>Packets from VMs are left to the filters of girginosvm.</description>
  <ingress-zone name="girginosvm"/>
  <egress-zone name="ANY"/>
</policy>
