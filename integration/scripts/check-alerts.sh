#!/usr/bin/env bash
# Checks alert rules and dashboards with promtool and Grafana's dashboard model, and that each alert has a runbook and a test.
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
# Every test in which an alert fires must end with the alert cleared.
awk '
    function ends() { if (fires) { print "alerts.test.yaml: the alert does not clear: " name; failed = 1 } }
    /^  # / { ends(); name = $0; fires = 0 }
    /alertname=/ { fires = 1 }
    /exp_samples: \[\]/ { fires = 0 }
    END { ends(); exit failed }
' alerts.test.yaml
# Check the dashboards' queries as recording rules, with a fixed value for the rate interval.
{
    echo "groups: [{name: dashboards, rules: ["
    sed -n 's/[$]__rate_interval/5m/g; s/^ *"expr": \(".*"\),\{0,1\}$/{record: panel, expr: \1},/p' dashboards/*.json
    echo "]}]"
} >"$work/queries.yaml"
"$promtool" check rules --lint=none "$work/queries.yaml"

# Validate the dashboards against Grafana's model.
requirements=../../integration/scripts/requirements-dashboards.txt
if ! cmp --silent "$requirements" "$tools/dashboards/requirements.txt"; then
    need "Checking the dashboards" python3-venv
    python3 -m venv --clear "$tools/dashboards"
    "$tools/dashboards/bin/pip" install --quiet --disable-pip-version-check --require-hashes --requirement "$requirements"
    cp "$requirements" "$tools/dashboards/requirements.txt"
fi
"$tools/dashboards/bin/python" ../../integration/scripts/check_dashboards.py dashboards/*.json

# Each alert must have a unit test, a runbook and a link to it, and each of those must belong to an alert.
alert_names() { grep -o "$1" "$2" | sed 's/.*Ullage//' | sort -u; }
alert_names 'alert: Ullage[A-Za-z0-9]*' alerts.yaml >"$work/alerts"
alert_names 'alertname="Ullage[A-Za-z0-9]*' alerts.test.yaml >"$work/tests"
grep -o 'runbooks/[A-Za-z0-9]*\.md' alerts.yaml | sed 's/.*\///; s/\.md$//' | sort -u >"$work/links"
(cd ../runbooks && printf '%s\n' *.md) | sed '/^README\.md$/d; s/\.md$//' | sort -u >"$work/runbooks"
for kind in tests links runbooks; do
    if ! diff "$work/alerts" "$work/$kind"; then
        echo "the alerts in alerts.yaml (<) do not match the $kind (>)" >&2
        exit 1
    fi
done
