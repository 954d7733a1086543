"""Keeps pytest from collecting the copied tests, which the transcripts run."""

collect_ignore_glob = ["*"]
