#!/usr/bin/env bash
# Tests the chart on a private Kubernetes node: run.sh DIRECTORY PACKAGES HELM PYTHON RELEASED [SCENARIO...]. DIRECTORY caches the
# node's programs, PACKAGES is the output directory of `make package`, PYTHON has boto3, and RELEASED is the commit whose chart is
# upgraded. All processes, mounts and addresses are in namespaces that are destroyed when this command exits.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
usage="usage: run.sh DIRECTORY PACKAGES HELM PYTHON RELEASED [SCENARIO...]"
directory=${1:?$usage}
packages=$(realpath "${2:?$usage}")
helm=$(realpath "${3:?$usage}")
python=${4:?$usage}
released=${5:?$usage}
shift 5

"$here/programs.sh" "$directory"
directory=$(realpath "$directory")
cgroup=ullage-kubernetes

# Only the cgroups are outside the namespaces, so they must be removed explicitly.
clean() {
    find /sys/fs/cgroup -depth -type d -path "*/$cgroup*" -exec rmdir {} + 2>/dev/null || true
}
trap clean EXIT
clean
if [[ -e /sys/fs/cgroup/cgroup.controllers ]]; then
    mkdir "/sys/fs/cgroup/$cgroup"
else
    # cgroup v1 has a hierarchy for each controller.
    for hierarchy in /sys/fs/cgroup/*/; do
        mkdir "$hierarchy/$cgroup"
    done
fi

rm -rf "$directory"/{node,images,released}
mkdir "$directory"/{images,released}
ln --symbolic --force "$helm" "$directory/bin/helm"
# The chart links to docs/monitoring.
git -C "$here/../.." archive "$released" helm/ullage docs/monitoring | tar --extract --directory "$directory/released"

# save NAME CONTEXT DOCKERFILE: builds an image and saves it for the node. Its layers and mounts are temporary.
save() {
    unshare --mount buildah --root "$directory/images/store" --runroot "$directory/images/run" \
        build --quiet --file "$3" --tag "$1" "$2" >/dev/null
    unshare --mount buildah --root "$directory/images/store" --runroot "$directory/images/run" \
        push --quiet "$1" "docker-archive:$directory/images/${1//[:\/]/-}.tar:$1"
}
version=$(sed -n 's/^appVersion: //p' "$here/../../helm/ullage/Chart.yaml")
save "ullage:$version" "$packages" "$here/../../packaging/Dockerfile"
printf 'FROM scratch\nCOPY catatonit /\nUSER 65535:65535\nENTRYPOINT ["/catatonit", "-P"]\n' >"$directory/images/Dockerfile"
save localhost/pause:1 "$directory/bin" "$directory/images/Dockerfile"

# The shell remains as PID 1, so that it reaps orphaned processes.
# shellcheck disable=SC2016
PYTHONDONTWRITEBYTECODE=1 unshare --mount --net --pid --ipc --uts --fork --kill-child --mount-proc \
    bash -c '"$@"; exit $?' bash "$python" "$here/chart_test.py" "$directory" "$@"
rm -rf "$directory"/{node,images,released}
