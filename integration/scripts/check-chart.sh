#!/usr/bin/env bash
# Runs `helm lint` and helm/tests/check.py with Helm 3 and Helm 4, and lints and type-checks the Python test code. Helm and the
# Python dependencies are installed into the given directory.
set -euo pipefail
tools=${1:?usage: check-chart.sh DIRECTORY}
mkdir -p "$tools"
tools=$(cd "$tools" && pwd)
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# shellcheck source=common.sh
. integration/scripts/common.sh
export PYTHONDONTWRITEBYTECODE=1

helm4=$(integration/scripts/helm-tool.sh "$tools" 4)
helm3=$(integration/scripts/helm-tool.sh "$tools" 3)

venv=$tools/chart
if ! cmp --silent helm/tests/requirements.txt "$venv/requirements.txt"; then
    need "Checking the chart" python3-venv
    echo "installing the Python tools for the chart checks"
    python3 -m venv --clear "$venv"
    "$venv/bin/pip" install --quiet --disable-pip-version-check --requirement helm/tests/requirements.txt
    cp helm/tests/requirements.txt "$venv"
fi

for folder in helm/tests integration/compatibility integration/docs integration/kubernetes integration/manual integration/nas integration/tests/clients/features integration/tests/standalone/other_stores/import packaging/tests; do
    (
        cd "$folder"
        "$venv/bin/ruff" format --quiet --no-cache --check .
        "$venv/bin/ruff" check --quiet --no-cache .
        "$venv/bin/mypy" --cache-dir "$tools/mypy-${folder//\//-}" --no-error-summary .
    )
done
"$helm4" lint --strict --quiet helm/ullage
"$helm3" lint --strict --quiet helm/ullage
"$venv/bin/python" helm/tests/check.py "$helm4" "$helm3"
