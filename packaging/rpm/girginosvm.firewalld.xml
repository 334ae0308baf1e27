<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>girginosvm</short>
  <description>Answers to a CA during an order by ACME (80), Raft and leases between nodes (1995), panel and API of a node (1996) and of a center (1997), tenant portal (1998), VPCs (4789), replicated disks (7789-7988), live migration (49152-49215).</description>
  <port protocol="tcp" port="80"/>
  <port protocol="tcp" port="1995"/>
  <port protocol="udp" port="1995"/>
  <port protocol="tcp" port="1996"/>
  <port protocol="tcp" port="1997"/>
  <port protocol="tcp" port="1998"/>
  <port protocol="udp" port="4789"/>
  <port protocol="tcp" port="7789-7988"/>
  <port protocol="tcp" port="49152-49215"/>
</service>
