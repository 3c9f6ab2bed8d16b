"""The test of a full mesh: see README.md in the parent folder."""
