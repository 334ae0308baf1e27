<?xml version="1.0" encoding="utf-8"?>
<zone>
  <short>girginosvm</short>
  <description>Bridges whose VMs the host routes. They reach no service of the host.</description>
  <forward/>
</zone>
