<?xml version="1.0" encoding="utf-8"?>
<!-- Each policy has a priority of its own: firewalld 2.3 loses the order of its rules when two are equal. -->
<policy priority="-4" target="CONTINUE">
  <description>Packets for routed VMs are passed on to other nodes, between any zones. girginosvm writes a rule for each routed network, and deletes all others.</description>
  <ingress-zone name="ANY"/>
  <egress-zone name="ANY"/>
</policy>
