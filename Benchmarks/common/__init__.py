"""Loads, arguments and reports for all benchmark scripts. Tests/Support/blackbox starts their servers."""
