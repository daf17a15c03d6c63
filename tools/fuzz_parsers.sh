#!/bin/sh
# Fuzzes the parsers of tests/fuzz with atheris, which is installed into a separate folder on first use.
#
#   tools/fuzz_parsers.sh [--seconds N] [target ...]
set -eu

python=${PYTHON:-python3}
folder=.data/fuzz-parsers
# No single release has wheels for every supported Python, so pip chooses one.
wanted='atheris>=3.0,<4'
made="$wanted for $("$python" -V)"

if [ "$(cat "$folder/packages/.made" 2>/dev/null)" != "$made" ]; then
    rm -rf "$folder/packages"
    "$python" -m pip install --quiet --disable-pip-version-check --target "$folder/packages" "$wanted"
    echo "$made" >"$folder/packages/.made"
fi

PYTHONPATH="$folder/packages" exec "$python" -m tests.fuzz --folder "$folder" "$@"
