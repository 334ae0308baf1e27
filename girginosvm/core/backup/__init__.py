"""Types that the features, drivers and workers of backups share."""
