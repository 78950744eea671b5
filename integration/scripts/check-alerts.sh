#!/usr/bin/env bash
# Checks alert rules and dashboards with promtool and Grafana's model, and that each alert has its page and its test.
set -euo pipefail
tools=${1:?usage: check-alerts.sh DIRECTORY}
mkdir -p "$tools"
tools=$(cd "$tools" && pwd)
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# shellcheck source=common.sh
. integration/scripts/common.sh

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
promtool=$(integration/scripts/promtool-tool.sh "$tools")

cd docs/monitoring
"$promtool" check config prometheus.yaml
"$promtool" test rules alerts.test.yaml
# Each test in which an alert fires ends with none that does.
awk '
    function ends() { if (fires) { print "alerts.test.yaml: the alert does not clear: " name; failed = 1 } }
    /^  # / { ends(); name = $0; fires = 0 }
    /alertname=/ { fires = 1 }
    /exp_samples: \[\]/ { fires = 0 }
    END { ends(); exit failed }
' alerts.test.yaml
# What the dashboards ask, as rules, with something in the place of their variables.
{
    echo "groups: [{name: dashboards, rules: ["
    sed -n 's/[$]__rate_interval/5m/g; s/^ *"expr": \(".*"\),\{0,1\}$/{record: panel, expr: \1},/p' dashboards/*.json
    echo "]}]"
} >"$work/asked.yaml"
"$promtool" check rules --lint=none "$work/asked.yaml"

# The dashboards have the form that Grafana reads.
needed=../../integration/scripts/requirements-dashboards.txt
if ! cmp --silent "$needed" "$tools/dashboards/requirements.txt"; then
    need "Checking the dashboards" python3-venv
    python3 -m venv --clear "$tools/dashboards"
    "$tools/dashboards/bin/pip" install --quiet --disable-pip-version-check --require-hashes --requirement "$needed"
    cp "$needed" "$tools/dashboards/requirements.txt"
fi
"$tools/dashboards/bin/python" ../../integration/scripts/check_dashboards.py dashboards/*.json

# Each alert has its unit test, its page, and a link there; and there are no others.
named() { grep -o "$1" "$2" | sed 's/.*Ullage//' | sort -u; }
named 'alert: Ullage[A-Za-z0-9]*' alerts.yaml >"$work/alerts"
named 'alertname="Ullage[A-Za-z0-9]*' alerts.test.yaml >"$work/tests"
grep -o 'runbooks/[A-Za-z0-9]*\.md' alerts.yaml | sed 's/.*\///; s/\.md$//' | sort -u >"$work/links"
(cd ../runbooks && printf '%s\n' *.md) | sed 's/\.md$//' | sort -u >"$work/pages"
for others in tests links pages; do
    if ! diff "$work/alerts" "$work/$others"; then
        echo "the alerts of alerts.yaml are not those that have $others" >&2
        exit 1
    fi
done
