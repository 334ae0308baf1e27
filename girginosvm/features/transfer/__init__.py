"""VMs that come from elsewhere or go there: imports, conversions and exports."""
