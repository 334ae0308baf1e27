"""Imports many VMs of one host together. Each of them is an ordinary import (ADR 0108)."""
