# .ci/nightly sources this file, and defines `parts` and `run_part`, which runs the one named $part.

# For each part that has passed, a file here holds the checksum of the code.
passed_parts=.data/passed-parts

# Prints a checksum of the checkout, with its uncommitted changes.
code_checksum() {
    {
        git rev-parse 'HEAD^{tree}'
        git diff HEAD
        git ls-files -z --others --exclude-standard | xargs -0 cat /dev/null
    } | cksum
}

# run_parts [PART...]: runs these parts, or else all that have not passed on this code.
# Each gets a process of its own, so that a failure does not end the others.
run_parts() {
    local code part result began results= status=0
    code=$(code_checksum)
    if [ $# = 1 ]; then
        part=$1
        rm -f "$passed_parts/$part"
        run_part
        mkdir -p "$passed_parts"
        echo "$code" >"$passed_parts/$part"
        return
    fi
    for part in ${*:-$parts}; do
        began=$SECONDS result=passed
        if [ $# = 0 ] && grep -qsxF "$code" "$passed_parts/$part"; then
            result="passed earlier"
        elif ! bash .ci/nightly "$part"; then
            result=failed status=1
        fi
        results+=$(printf '%8d s  %s: %s' $((SECONDS - began)) "$part" "$result")$'\n'
    done
    printf '\n==== parts\n%s' "$results"
    return "$status"
}
