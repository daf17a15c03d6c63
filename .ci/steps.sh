# .ci/run and .ci/nightly source these settings and functions from the root of the checkout.

export PYTHONUNBUFFERED=1
# Here a missing browser, or a dashboard that can't be built, is a failure.
export COORDINATOR_REQUIRE_BROWSER=1

# Use the conformance data if it is beside the checkout. See "Conformance data" in CONTRIBUTING.md.
if [ -z "${CONFORMANCE_DIR:-}" ] && [ -d ../shared/conformance ]; then
    CONFORMANCE_DIR=$(cd ../shared/conformance && pwd)
    export CONFORMANCE_DIR
fi

cores=$(getconf _NPROCESSORS_ONLN)
# Tests spend over a third of their time waiting for servers, so there are more workers than cores.
workers=$((cores + 2))
# xdist would start the files with the most tests first. tests/conftest.py starts the longest ones.
parallel="-n $workers --dist loadfile --no-loadscope-reorder --forked"

reports=$PWD/.data/reports
rm -rf "$reports"
mkdir -p "$reports"

# A heading ends the previous step, whose time the summary lists.
times= current_step= step_began=0
heading() {
    [ -z "$current_step" ] || times+=$(printf '%8d s  %s' $((SECONDS - step_began)) "$current_step")$'\n'
    current_step=$1 step_began=$SECONDS
    printf '\n==== %s (after %d s)\n' "$1" "$SECONDS"
}

# tested PART TARGET ARGS [VARIABLE=VALUE...]: runs a make target of tests, and keeps its report.
# Failed tests run once more, alone. The summary lists them, and limits their number.
# It also fails the run for every collected test that has no result, and for a safety test that
# has failed even once (tools/ci_reruns.py).
tested() {
    local part=$1 target=$2 arguments=$3
    local options="-p tools.ci_plugin -o junit_family=xunit1 -o cache_dir=$reports/$part-cache"
    options+=" --junitxml=$reports/$part"
    heading "$part"
    # The plugin replaces this at the end of the session; a process that dies first may exit with 0.
    echo "the whole session, which left no record" >"$reports/$part.not-run"
    if ! make "$target" ARGS="$arguments $options.xml" "${@:4}" </dev/null; then
        heading "$part: the failed tests once more, alone"
        make "$target" "${@:4}" </dev/null \
            ARGS="$arguments -n 0 --last-failed --last-failed-no-failures=none $options-rerun.xml" ||
            { summarize; exit 1; }
    fi
}

summarize() {
    heading "summary"
    printf 'the time of each step\n%s%8d s  in total\n' "$times" "$SECONDS"
    # Steps that do not call `tested` leave no report.
    if compgen -G "$reports/*.not-run" >/dev/null; then
        .venv/bin/python -m tools.ci_report "$reports"
    fi
}
