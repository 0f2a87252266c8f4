name: CI

on:
  push:
    branches: [main]
    tags: ['[0-9]*']
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    container:
      image: swift:6.3.1-bookworm
      # The tests create namespaces and mounts, listen on ::1, and keep items in /dev/shm.
      options: --privileged --init --sysctl net.ipv6.conf.all.disable_ipv6=0 --shm-size 4g
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends make
      - uses: actions/checkout@v6
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run

  # Keeps the files as an artifact of the run, and publishes nothing.
  packages:
    if: github.ref_type == 'tag'
    needs: test
    runs-on: ubuntu-24.04
    # A build on a system newer than Debian 12 may need a newer glibc than 2.34.
    container: swift:6.3.1-bookworm
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends make
      - uses: actions/checkout@v6
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make dist package
      - name: Check that the tag is the executable's version
        run: test "$(.build/release/kiln --version)" = "kiln $GITHUB_REF_NAME"
      - uses: actions/upload-artifact@v7
        with:
          name: kiln-${{ github.ref_name }}
          path: dist/kiln*
          if-no-files-found: error
