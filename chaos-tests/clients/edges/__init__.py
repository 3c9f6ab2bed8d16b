"""Tests and trials of hubs and edges. TEST_ZMESH is the program."""
