"""A small team's week under the eyes of a real Prometheus."""
