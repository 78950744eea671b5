#!/usr/bin/env bash
# Starts a standalone store on free loopback ports, and writes and reads an object: smoke-test.sh COMMAND...
# COMMAND ends with `ullage standalone --data DIRECTORY`.
set -euo pipefail
# shellcheck source=common.sh
. "$(dirname "${BASH_SOURCE[0]}")/common.sh"
TIMEOUT_S=300
need "The smoke test" curl

work=$(mktemp -d)
clean_up() {
    local code=$?
    jobs -pr | xargs --no-run-if-empty kill
    wait
    [[ $code == 0 || ! -e $work/log ]] || cat "$work/log" >&2
    rm -rf "$work"
}
trap clean_up EXIT

export ULLAGE_ROOT_ACCESS_KEY=SMOKETEST ULLAGE_ROOT_SECRET_KEY
ULLAGE_ROOT_SECRET_KEY=$(head --bytes 30 /dev/urandom | base64)
touch "$work/log"
timeout --kill-after 30 "$TIMEOUT_S" "$@" \
    --listen 127.0.0.1:0 --admin-listen 127.0.0.1:0 --device-capacity 256MiB --keep-free 0 >"$work/log" 2>&1 &
store=$!
until endpoint=$(grep --max-count 1 --only-matching --perl-regexp 'endpoint-url \Khttp://127\.0\.0\.1:\d+(?= )' "$work/log"); do
    kill -0 "$store" 2>/dev/null || fail "The store exited, or was not ready within $TIMEOUT_S s. Its output follows."
    sleep 0.1
done

s3() {
    curl --silent --show-error --fail --noproxy '*' --aws-sigv4 aws:amz:us-east-1:s3 \
        --user "$ULLAGE_ROOT_ACCESS_KEY:$ULLAGE_ROOT_SECRET_KEY" --header 'x-amz-content-sha256: UNSIGNED-PAYLOAD' "$@"
}
head --bytes 5M /dev/urandom >"$work/object"
s3 --request PUT "$endpoint/bucket"
s3 --upload-file "$work/object" "$endpoint/bucket/object"
s3 "$endpoint/bucket/object" | cmp - "$work/object"
echo "The store wrote and read an object."
