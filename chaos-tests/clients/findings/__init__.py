"""Causes each finding of the catalogue on real nodes, and watches it appear and end."""
