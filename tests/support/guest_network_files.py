"""The network files of Linux guests, as installers and administrators leave them."""

MAC0, MAC1 = "00:50:56:ab:00:01", "00:50:56:ab:00:02"
KEYFILES, RED_HAT = "/etc/NetworkManager/system-connections", "/etc/sysconfig/network-scripts"

IFUPDOWN = {
    "/etc/network/interfaces": """# Edited by hand
source /etc/network/interfaces.d/*.cfg
source-directory interfaces.d

auto lo
iface lo inet loopback

allow-hotplug ens192
iface ens192 inet static
\taddress 192.0.2.40
\tnetmask 255.255.255.0
#\taddress 192.0.2.99
\tdns-nameservers 192.0.2.1 \\
\t\t192.0.2.2
\tup ip addr add 192.0.2.42/24 dev $IFACE
iface ens192 inet6 static
\taddress 2001:DB8::40/64
""",
    "/etc/network/interfaces.d/alias": "auto ens192:1\niface ens192:1 inet static\n address 192.0.2.41/24 # mail\n",
    "/etc/network/interfaces.d/second.cfg": "auto ens224\niface ens224 inet dhcp\n",
    "/etc/network/interfaces.d/alias.dpkg-old": "auto ens192\niface ens192 inet static\n address 192.0.2.98/24\n",
    "/etc/network/interfaces.bak": "auto eth0\niface eth0 inet static\n address 192.0.2.97/24\n",
}
NETPLAN = {
    "/etc/netplan/00-installer-config.yaml": """network:
  version: 2
  ethernets:
    renderer: networkd
    ens192:
      dhcp4: true
      addresses: [192.0.2.40/24]
      nameservers: &dns {addresses: [192.0.2.1]}
    backend:
      match: {macaddress: 00:50:56:AB:00:02}
      set-name: ens224
      dhcp4: yes
      nameservers: *dns
""",
    "/etc/netplan/60-more.yaml": """network:
  ethernets:
    ens192:
      dhcp4: no
      addresses:
        - 192.0.2.41/24: {label: "ens192:1"}
        - 192.0.2.42/24
        - "2001:db8::40/64"
""",
    "/etc/netplan/60-more.yaml.bak": "network: {ethernets: {eth0: {addresses: [192.0.2.97/24]}}}",
}
NETWORK_MANAGER = {
    f"{KEYFILES}/ens192.nmconnection": """[connection]
id=ens192
type=ethernet
interface-name=ens192

[ipv4]
address1=192.0.2.40/24,192.0.2.1
address2=192.0.2.41/24
addresses3=192.0.2.42/24;
method=manual

[ipv6]
address1=2001:db8::40/64,fe80::1
method=manual
""",
    f"{KEYFILES}/Wired connection 1": "[connection]\ntype=802-3-ethernet\ninterface-name=ens224\n[ipv4]\nmethod=auto\n",
    f"{KEYFILES}/spare.nmconnection": "[connection]\ntype=ethernet\ninterface-name=ens192\nautoconnect-priority=-999\n"
    "[ipv4]\nmethod=manual\naddress1=192.0.2.98/24\n",
    f"{KEYFILES}/ens192.nmconnection~": "[connection]\ntype=ethernet\n[ipv4]\naddress1=192.0.2.97/24\n",
    f"{KEYFILES}/office.nmconnection": "[connection]\ntype=vpn\n[ipv4]\naddress1=10.8.0.2/24\n",
}
NETWORKD = {
    "/etc/systemd/network/10-lan.network": "[Match]\nName=ens192\n\n[Network]\n; old\nAddress=192.0.2.98/24\n",
    "/etc/systemd/network/10-lan.network.d/new.conf": "[Network]\nAddress=\nAddress = 192.0.2.40/24\n"
    "Address=192.0.2.41/24\n[Address]\nAddress=192.0.2.42/24\n[Address]\nAddress=2001:db8::40/64\n",
    "/etc/systemd/network/20-lan.network": "[Match]\nName=ens192\n[Network]\nAddress=192.0.2.97/24\n",
    "/etc/systemd/network/30-masked.network": "",
    "/etc/systemd/network/90-others.network": "[Match]\nName=ens*\n[Network]\nDHCP=ipv4\n",
}
IFCFG = {
    f"{RED_HAT}/ifcfg-lo": "DEVICE=lo\nIPADDR=127.0.0.1\n",
    f"{RED_HAT}/ifcfg-ens192": """TYPE="Ethernet"
BOOTPROTO=none
DEVICE='ens192'
ONBOOT=yes
IPADDR=192.0.2.40 # web
PREFIX=24
IPADDR1="192.0.2.41"
NETMASK1=255.255.255.0
IPV6ADDR=2001:db8::40
""",
    f"{RED_HAT}/ifcfg-ens192:1": "DEVICE=ens192:1\nIPADDR=192.0.2.42\nPREFIX=24\n",
    f"{RED_HAT}/ifcfg-backend": "DEVICE=ens224\nHWADDR=00:50:56:AB:00:02\nBOOTPROTO=dhcp\n",
    f"{RED_HAT}/ifcfg-ens192.bak": "DEVICE=ens192\nIPADDR=192.0.2.97\n",
}
SUSE = {
    "/etc/sysconfig/network/ifcfg-ens192": """BOOTPROTO='static'
STARTMODE='auto'
IPADDR='192.0.2.40/24'
IPADDR_mail='192.0.2.41'
PREFIXLEN_mail='24'
IPADDR_2='192.0.2.42/24'
IPADDR_3='2001:db8::40/64'
""",
    "/etc/sysconfig/network/ifcfg-ens224": "BOOTPROTO='dhcp4'\nSTARTMODE='auto'\nIPADDR=''\n",
    "/etc/sysconfig/network/ifcfg-ens192.scpmbackup": "IPADDR='192.0.2.97/24'\n",
}
# All of these mean the same: four fixed addresses on ens192, and DHCP on ens224.
SERVERS = {
    "ifupdown": IFUPDOWN,
    "netplan": NETPLAN,
    "keyfiles": NETWORK_MANAGER,
    "networkd": NETWORKD,
    "ifcfg": IFCFG,
    "suse": SUSE,
}

# 192.0.2.40 on a bond of ens192 and ens224, which also has the VLAN bond0.20.
BONDS = {
    "ifupdown": {
        "/etc/network/interfaces": "auto bond0 bond0.20\niface bond0 inet static\n address 192.0.2.40/24\n"
        " bond_slaves ens192 ens224\niface bond0.20 inet static\n address 10.20.0.4/24\n"
    },
    "netplan": {
        "/etc/netplan/1.yaml": """network:
  ethernets: {ens192: {}, two: {match: {name: ens224}}}
  bonds: {bond0: {interfaces: [ens192, two], addresses: [192.0.2.40/24]}}
  vlans: {bond0.20: {id: 20, link: bond0, addresses: [10.20.0.4/24]}}
"""
    },
    "keyfiles": {
        f"{KEYFILES}/bond": "[connection]\ntype=bond\nuuid=1f\ninterface-name=bond0\n"
        "[ipv4]\nmethod=manual\naddress1=192.0.2.40/24",
        f"{KEYFILES}/port1": "[connection]\ntype=ethernet\ninterface-name=ens192\nmaster=1f",
        f"{KEYFILES}/port2": "[connection]\ntype=ethernet\ninterface-name=ens224\ncontroller=bond0",
        f"{KEYFILES}/vlan": "[connection]\ntype=vlan\ninterface-name=bond0.20\n[vlan]\nparent=1f\n"
        "[ipv4]\naddress1=10.20.0.4/24",
    },
    "networkd": {
        "/etc/systemd/network/bond.netdev": "[NetDev]\nName=bond0\nKind=bond",
        "/etc/systemd/network/vlan.netdev": "[NetDev]\nName=bond0.20\nKind=vlan",
        "/etc/systemd/network/ports.network": "[Match]\nName=ens192 ens224\n[Network]\nBond=bond0",
        "/etc/systemd/network/bond.network": "[Match]\nName=bond0\n[Network]\nAddress=192.0.2.40/24\nVLAN=bond0.20",
        "/etc/systemd/network/vlan.network": "[Match]\nName=bond0.20\n[Network]\nAddress=10.20.0.4/24",
    },
    "ifcfg": {
        f"{RED_HAT}/ifcfg-bond0": 'DEVICE=bond0\nBONDING_OPTS="mode=1 miimon=100"\nIPADDR=192.0.2.40\nPREFIX=24',
        f"{RED_HAT}/ifcfg-bond0.20": "DEVICE=bond0.20\nVLAN=yes\nIPADDR=10.20.0.4\nPREFIX=24",
        f"{RED_HAT}/ifcfg-ens192": "DEVICE=ens192\nMASTER=bond0\nSLAVE=yes",
        f"{RED_HAT}/ifcfg-ens224": "DEVICE=ens224\nMASTER=bond0\nSLAVE=yes",
    },
    "suse": {
        "/etc/sysconfig/network/ifcfg-bond0": "BONDING_MASTER=yes\nBONDING_SLAVE0=ens192\nBONDING_SLAVE1=ens224\n"
        "IPADDR=192.0.2.40/24",
        "/etc/sysconfig/network/ifcfg-bond0.20": "ETHERDEVICE=bond0\nIPADDR=10.20.0.4/24",
    },
}


def interfaces_file(*names: str) -> dict[str, str]:
    """Return the file of a Debian whose interfaces have 192.0.2.40, 192.0.2.41 and so on."""
    stanzas = (f"auto {name}\niface {name} inet static\n address 192.0.2.{n}/24\n" for n, name in enumerate(names, 40))
    return {"/etc/network/interfaces": "".join(stanzas)}
