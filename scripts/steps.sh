# shellcheck shell=bash
# The steps of which scripts/test, test-full and test-stress consist. They source this file.
#
# A run ends with "N passed, N failed, N skipped", and fails if anything failed. All failures are listed again just before
# that line, because a CI service may keep only the end of a log. A step without tests of its own counts as one test.
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit

# With the backtracer a crashed process lives on for seconds, its sockets open.
export SWIFT_BACKTRACE=enable=no
# Debian keeps nft out of an ordinary user's path.
export PATH=$PATH:/usr/sbin:/sbin
binaries=$PWD/.build-tests/release
export KILN_BINARY=$binaries/kiln KILN_SIMULATE=$binaries/kiln-simulate
# The results stay until the next run, for whoever wants to see which tests take the time.
results=$PWD/.build-tests/results/${0##*/}
rm -rf "$results" && mkdir -p "$results"
failures=$results/failures.txt
touch "$failures"
passed=0 failed=0 skipped=0
# The reasons for a skip that are accepted besides those of Tests/expected-skips.txt.
allowed_skips=()
# The command in front of all tests of running servers.
server_prefix=()
times=()
current_step="" step_start=0

minutes() { printf '%d:%02d' $(($1 / 60)) $(($1 % 60)); }

end_step() {
    if [[ -n $current_step ]]; then times+=("$(printf '%7s  %s' "$(minutes $((SECONDS - step_start)))" "$current_step")"); fi
}

# announce NAME: says which step begins, and records the time of the previous one.
announce() {
    end_step
    current_step=$1 step_start=$SECONDS
    echo "== $1 (at $(minutes "$SECONDS"))"
}

fail() {
    failed=$((failed + 1))
    echo "FAILED: $1" | tee -a "$failures"
}

# step NAME COMMAND...: runs a check that counts as one test, and returns its status.
step() {
    announce "$1"
    if "${@:2}"; then passed=$((passed + 1)); else fail "$1" && false; fi
}

# count STATUS FILE: adds up the JUnit file of a runner that ended with STATUS.
count() {
    local good bad left_out
    read -r good bad left_out < <(python3 scripts/junit-counts "${allowed_skips[@]/#/--allow=}" "$2" 2>>"$failures")
    passed=$((passed + good)) failed=$((failed + bad)) skipped=$((skipped + left_out))
    if (($1 != 0 && bad == 0)); then
        fail "the runner of ${2##*/} ended with status $1"
    elif ((good + bad == 0)); then
        fail "the runner of ${2##*/} ran no test"
    fi
}

# python_tests NAME PYTEST-ARGUMENT...: runs tests of servers, with paths relative to Tests/System.
# Each test gets NAME before its own, because some run in two sets.
python_tests() {
    announce "server tests: $1"
    "${server_prefix[@]}" env -C Tests/System "$PWD/.venv/bin/python" -m pytest -q -rfEs --durations=5 \
        --junitxml="$results/$1.xml" --junit-prefix="$1" "${@:2}"
    count $? "$results/$1.xml"
}

# quick_server_tests NAME: runs the tests that Tests/System/quick-tests.txt lists, without their near cases.
quick_server_tests() {
    local tests
    mapfile -t tests < <(grep -v -e '^#' -e '^$' Tests/System/quick-tests.txt)
    python_tests "$1" --numprocesses 4 --dist loadfile -m "quick and not timed" "${tests[@]}"
}

# swift_tests NAME ARGUMENT...: runs Swift tests, and shows the end of each suite and all that has failed.
swift_tests() {
    announce "Swift tests: $1"
    # The runner colours even a pipe if TERM is set, and the patterns would then match nothing.
    NO_COLOR=1 "$binaries/kilnPackageTests.xctest" --testing-library swift-testing --xunit-output "$results/$1.xml" "${@:2}" 2>&1 |
        tee "$results/$1.txt" | grep --text --line-buffered -e '^✔ Suite' -e '^✔ Test run with' -e '^✘' -e '^↳'
    local status=${PIPESTATUS[0]} unmatched=${PIPESTATUS[2]}
    if ((status == 0 && unmatched)); then fail "the output in $results/$1.txt has an unknown format"; fi
    # A crash leaves no results, only its last words.
    if ((status > 1)); then tail -n 20 "$results/$1.txt" | tee -a "$failures"; fi
    count "$status" "$results/$1.xml"
}

# seeds PROTOCOL RANGE ARGUMENT...: runs simulated clusters, and counts each seed as a test.
# Few seeds do not reach every rare event, so that is required only with `coverage=required` before the call.
seeds() {
    announce "simulator: $*"
    local output good bad status
    output=$("$KILN_SIMULATE" --protocol "$1" --seeds "$2" "${@:3}" 2>&1)
    status=$?
    read -r good bad < <(awk '/ seeds passed, / { p += $1; f += $4 } END { print p+0, f+0 }' <<<"$output")
    echo "$good seeds passed, $bad seeds failed"
    passed=$((passed + good)) failed=$((failed + bad))
    grep -E "FAILED|replay" <<<"$output" | tee -a "$failures"
    if [[ ${coverage:-} == required ]] && grep "NEVER MET" <<<"$output"; then fail "the seeds miss a rare event: $*"; fi
    if ((good + bad == 0 || status > 1)); then fail "the simulator ended early: $*: $(tail -n 3 <<<"$output")"; fi
}

# Lets an ordinary user create networks and mounts, as root of a user namespace.
prepare_namespaces() {
    # A kernel may also lack IPv6, or modules that an ordinary user cannot load.
    if [[ -z ${CI:-} ]]; then
        allowed_skips+=("this machine has no IPv6" "network namespaces need root" "no network namespaces" "no nftables")
    fi
    if ((EUID == 0)); then return; fi
    # LOGNAME keeps pytest out of root's temporary directory.
    server_prefix=(env "LOGNAME=$(id -un)" unshare --map-root-user --net --mount
        sh -c 'mount -t tmpfs run /run && ip link set lo up && exec "$@"' sh)
    if "${server_prefix[@]}" true 2>/dev/null; then return; fi
    server_prefix=()
    echo "This system allows no user namespaces, so the tests that need one are skipped. Root can run them."
}

# build_for_tests PACKAGES [--quick]: installs a set of packages (scripts/setup), and builds. Ends the run if that fails.
# With `lint=yes` before the call it also lints, using the cores that the build leaves idle.
build_for_tests() {
    step "install Debian packages" scripts/setup "$1" debian || finish
    # Installing the rest mostly waits for the network, so it runs beside the build.
    scripts/setup "$1" >"$results/setup.txt" 2>&1 &
    local installing=$! linting=""
    if [[ ${lint:-} == yes ]]; then
        { tail --pid="$installing" -f /dev/null && nice -n 19 scripts/lint; } >"$results/lint.txt" 2>&1 &
        linting=$!
    fi
    step "build; the first time, this takes most of the run" scripts/build-tests "${@:2}"
    # Without its tools, lint fails for a reason that would hide the real one.
    step "install Python packages" wait "$installing" || { wait ${linting:+"$linting"}; linting=""; }
    cat "$results/setup.txt"
    local fatal=$failed
    if [[ -n $linting ]]; then step "lint" wait "$linting" || cat "$results/lint.txt"; fi
    if ((fatal > 0)); then finish; fi
}

finish() {
    end_step
    printf '%s\n' "== times" "${times[@]}" "$(printf '%7s  in all' "$(minutes "$SECONDS")")"
    cat "$failures"
    echo "$passed passed, $failed failed, $skipped skipped"
    exit $((failed > 0))
}
