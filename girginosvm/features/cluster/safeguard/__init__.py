"""Safeguards: stricter rules that are on in a new cluster, and off in an upgraded one until they are switched on."""
