# Every task of the project by name; each is a script in scripts/ that can be run by itself.
# `make help` prints the comments that begin with two number signs; `##@` begins a group.

.PHONY: fuzz-night help build dist package package-test run demo test test-full test-stress release-check clients apps one-hop chart restarts bench figures lint setup install completions manuals asan tsan fuzz simulate mutants torture torture-teeth soak-node
.DEFAULT_GOAL := help

ARGS ?=

demo:  ## run a three-node demo of a hot key, a stampede, a crash and a near node; unoptimised unless `make build` has run
	scripts/demo

build:  ## install build dependencies and build .build/release/kiln, which runs without Swift
	scripts/setup build
	scripts/build

test:  ## build every part and test it quickly; ONLY=Storage builds and runs one module's tests
	scripts/test $(ONLY)

install:  ## install the output of `make build`; PREFIX=/usr/local, SYSCONFDIR=/etc and DESTDIR= set the paths
	scripts/install

##@ Running and packaging

run: build  ## build, and run a node; ARGS="-m 1024 -vv" passes options
	.build/release/kiln serve $(ARGS)

dist: build  ## build the archive (in dist), which runs without Swift on Linux with glibc 2.34 and OpenSSL 3
	scripts/setup package
	scripts/archive

package: build  ## build the Debian package (in dist) and the Python package kiln-near
	scripts/setup package
	scripts/package
	scripts/wheel

manuals:  ## write the manual pages to dist/man and the settings' tables to docs/reference/configuration.md
	scripts/manuals
	scripts/manuals --pages dist/man

completions:  ## write the shells' completion scripts to dist/completions
	scripts/completions

##@ More tests

lint:  ## run only the style checks
	scripts/setup test
	scripts/lint

test-full:  ## run the other tests of CI, as root; PART=optimised, standalone, clusters, tools or simulator runs one part
	scripts/test-full $(PART)

test-stress:  ## run the server tests of `make test` ten times beside two busy loops
	scripts/test-stress

package-test:  ## pre-release checks: the package and the archive on plain Debian, the image build, an embedded node, the README's quick start
	scripts/package-test

release-check:  ## run the long checks that have not passed on this commit, and record them; PART=tsan runs one
	scripts/release-check $(PART)

setup:  ## install what `make test-full` needs: Debian packages and a Python environment in .venv
	scripts/setup

##@ Real clients and applications

clients:  ## run client libraries' test suites against memcached and a cluster, and compare; ARGS=limits runs one
	scripts/client-suites $(ARGS)

apps:  ## run MediaWiki, Django, PHP and Ruby on Kiln and on memcached while servers fail; ARGS="--plays kill --rounds 20"
	scripts/apps $(ARGS)

one-hop:  ## check that clusters learn how seven real clients hash, and follow them; ARGS="--plays readme --clients django"
	scripts/one-hop $(ARGS)

chart:  ## run the Helm chart's pods as processes: install, scale, upgrade, lose a pod; ARGS="-k scaling" runs one play
	scripts/chart-plays $(ARGS)

restarts:  ## restart nodes in place 100 times under load, and measure the pause with 10 million items; ARGS="-k pause"
	scripts/restarts $(ARGS)

##@ Simulation and fault injection

simulate:  ## run a few hundred seeds of each simulated cluster; ARGS="--seeds 1-2000" runs more
	scripts/simulate $(ARGS)

mutants:  ## plant bugs in copies of the pure modules and check that the simulator finds each
	scripts/mutants $(ARGS)

torture:  ## inject faults into real nodes for TIME=600 seconds, half with backups and half with server lists, and check what clients saw; ARGS="--nodes 3 --seed 7"
	TIME=$$(($(or $(TIME),600) / 2)) scripts/torture --backups $(ARGS)
	TIME=$$(($(or $(TIME),600) / 2)) scripts/torture --follow --memory-file --save-to $(ARGS)

torture-teeth:  ## check that the torture test detects each deliberately broken node
	TIME=$(or $(TIME),90) scripts/torture teeth $(ARGS)

soak-node:  ## run mixed load with node churn for TIME=3600 seconds and check for memory and descriptor leaks
	TIME=$(or $(TIME),3600) scripts/torture soak

##@ Sanitizers and fuzzing

asan:  ## run the Swift, TLS, login and bad-input tests under AddressSanitizer; ARGS="--filter DataPlaneTests" selects tests
	scripts/sanitize address $(ARGS)

tsan:  ## run the Swift, TLS, login and bad-input tests under ThreadSanitizer; ARGS="--filter NodeTests" selects tests
	scripts/sanitize thread $(ARGS)

fuzz:  ## fuzz the parsers, messages, files and a shard for TIME=60 seconds each, plus a fifth of that on long inputs; ARGS selects targets
	TIME=$(or $(TIME),60) scripts/fuzz $(ARGS)

fuzz-night:  ## run a billion fuzzer executions; takes a weekend
	RUNS=150000000 scripts/fuzz

##@ Benchmarks

bench:  ## run the benchmarks that have no page, such as instructions and memory; ARGS=tls runs one
	scripts/bench $(ARGS)

figures:  ## record every figure of the README in Benchmarks/Results; ARGS=pool records one page
	Benchmarks/figures.py $(ARGS)

##@ Help

help:  ## list the tasks
	@sed -nE 's/^##@ (.*)/\n\1/p; s/^([a-z-]+):.*## /  \1\t/p' $(MAKEFILE_LIST) | expand -t 17
