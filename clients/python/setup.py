"""Builds the package out of the repository, whose C library and version it has."""

import re
from pathlib import Path

from setuptools import Extension, setup

SOURCES = Path(__file__).resolve().parents[2] / "Sources"

version = re.search(r'current = "(.*)"', (SOURCES / "Node/NodeTransport/KilnVersion.swift").read_text())
assert version, "KilnVersion.swift has no version"
setup(
    version=version[1],
    packages=["kiln_near"],
    ext_modules=[
        Extension(
            "kiln_near._near",
            ["kiln_near/_near.c"],
            include_dirs=[
                str(SOURCES / "Clients" / name) for name in ("CNear/include", "CNearClient/include", "CNearClient")
            ],
            extra_compile_args=["-std=c11", "-O2", "-g0"],
            # One wheel for all releases of Python from 3.10 on.
            py_limited_api=True,
        )
    ],
    options={"bdist_wheel": {"py_limited_api": "cp310"}},
)
