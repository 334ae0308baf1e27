"""Answers "may this host go down?" for runs on the hosts, the maintenance and updates."""
