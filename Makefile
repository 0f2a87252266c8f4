# Every task of the project by name; each is a script in scripts/ that can be run by itself.

.PHONY: test-asan test-tsan fuzz-night help build package package-test run demo test check clients bench bench-peers lint setup install completions manuals asan tsan fuzz simulate soak mutants torture torture-teeth soak-node
.DEFAULT_GOAL := help

ARGS ?=

help:  ## list the tasks
	@grep -E '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | expand -t 14

build:  ## install what building needs and build .build/release/kiln, which runs without Swift
	scripts/setup build
	scripts/build

run: build  ## build, and run a node; ARGS="-m 1024 -vv" passes options
	.build/release/kiln serve $(ARGS)

package: build  ## build, and make a Debian package of it in dist, and the Python package kiln-near
	scripts/setup package
	scripts/package
	scripts/wheel

package-test:  ## before a release: the package in a plain Debian, the image's build, a program with a node in it, the README's first screen
	scripts/package-test

demo:  ## a short tour of a cluster of three: a hot key is copied, a node is killed
	scripts/demo

test:  ## install what the tests need, lint, build, every test; ends with "N passed, N failed"
	scripts/test

check:  ## the quick check for everyday work: lint, the Swift tests and a few simulated seeds
	scripts/check

bench:  ## measure beside memcached
	scripts/bench $(ARGS)

bench-peers:  ## measure Kiln, memcached and Redis side by side; writes Benchmarks/Results
	scripts/bench-peers $(ARGS)

clients:  ## run clients' own test suites on memcached and through a cluster, and compare; ARGS=limits for one
	scripts/client-suites $(ARGS)

lint: setup  ## the style checks alone
	scripts/lint

setup:  ## install what the tests need: Debian packages and a Python environment in .venv
	scripts/setup

install:  ## install what `make build` made; PREFIX=/usr/local, SYSCONFDIR=/etc and DESTDIR= say where
	scripts/install

manuals:  ## write the manual pages to dist/man and the settings' tables to docs/configuration.md
	scripts/manuals
	scripts/manuals --pages dist/man

completions:  ## write the shells' completion scripts to dist/completions
	scripts/completions

asan:  ## Swift tests, TLS, logins and bad input under the address sanitizer; ARGS="--filter DataPlaneTests" for some
	scripts/sanitize address $(ARGS)

tsan:  ## Swift tests, TLS, logins and bad input under the thread sanitizer; ARGS="--filter NodeTests" for some
	scripts/sanitize thread $(ARGS)

fuzz:  ## libFuzzer over parser, messages, files and a whole shard, TIME=60 seconds each and a fifth for long inputs; ARGS names some
	TIME=$(or $(TIME),60) scripts/fuzz $(ARGS)

fuzz-night:  ## a thousand million executions over the fuzz targets: for a weekend
	RUNS=150000000 scripts/fuzz

torture:  ## break real nodes for TIME=600 seconds and judge what clients saw; ARGS="--nodes 3 --seed 7"
	TIME=$(or $(TIME),600) scripts/torture $(ARGS)

torture-teeth:  ## nodes that break a promise on purpose: torture has to find each out
	TIME=$(or $(TIME),90) scripts/torture teeth $(ARGS)

soak-node:  ## mixed load and nodes that come and go for TIME=3600 seconds; memory and descriptors stay flat
	TIME=$(or $(TIME),3600) scripts/torture soak

simulate:  ## a few hundred seeds of each simulated cluster; ARGS="--seeds 1-2000" for more
	scripts/simulate $(ARGS)

soak:  ## 10,000 seeds of each simulated cluster and all planted bugs: for a night
	scripts/soak

mutants:  ## plant bugs in copies of the pure modules; the simulator must find each
	scripts/mutants $(ARGS)

test-asan: asan
test-tsan: tsan
