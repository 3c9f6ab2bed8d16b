"""Tests of reading from a cursor, with plain sockets and with `zmesh sub`."""
