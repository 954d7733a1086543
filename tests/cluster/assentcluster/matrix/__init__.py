"""The parts of test_matrix.py. "The test matrix" in doc/internals/testing.md describes them."""
