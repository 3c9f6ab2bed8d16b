"""Follows the guides of the manual as a reader does: see README.md in the parent folder."""
