"""Bridges, routes and tunnels through netlink; filters through nftables."""
