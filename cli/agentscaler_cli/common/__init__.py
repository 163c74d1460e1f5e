"""What several commands share: options, access to the cluster, and formatting."""
