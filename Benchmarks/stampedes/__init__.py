"""The clients and the events of Scenarios/fills.py."""
