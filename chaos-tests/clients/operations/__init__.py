"""The test of ordinary operation: programs work while an operator follows the manual."""
