namespace: girginosvm
name: cluster
version: 0.5.0
description: Inventory, VMs, snapshots and firewalls of a girginosvm cluster.
readme: README.md
authors: [girginosvm]
tags: [cloud, infrastructure]
