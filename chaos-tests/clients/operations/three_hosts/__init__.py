"""The mesh of docs/three-hosts.md, where each program uses only the node of its host."""
