"""The soak test, which doc/internals/testing.md describes."""
