"""Records and opens the stored data of releases. See tests/cluster/released/data/README.md."""
