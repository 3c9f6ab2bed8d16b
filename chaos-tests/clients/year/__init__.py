"""A year of a small mesh, in half an hour."""
