"""Upgrading, reinstalling and recovering a release, changing its keys, and applying it without Helm."""

import json
import re
from pathlib import Path

from botocore.exceptions import ClientError

from load import client
from node import wait
from release import CHART, SMALL, Release, Values, expect, expect_failure, release, step


def upgrade(released_chart: Path) -> None:
    with release("upgrade", SMALL | {"networkPolicy.enabled": True}) as store:
        with step("install the chart of the last release"):
            store.install(chart=released_chart)
            load = store.store_objects()
        with step("upgrade with --reuse-values, which omits the defaults of new values"):
            store.helm("upgrade", CHART, "--reuse-values", "--wait", "--timeout=10m")
            store.test()
            load.check()


def reinstall() -> None:
    with release("reinstall", SMALL | {"vendor.replicas": 5, "vendor.failureDomain": "host"}) as store:
        with step("install five vendors whose zone is their host"):
            store.install()
            load = store.store_objects()
            zones = [vendor["zone"] for vendor in json.loads(store.admin("--json", "vendor", "list"))]
            expect(zones == ["node"] * 5, f"zones: {zones}")

        for name in ("ullage-kek", "ullage-cluster"):
            with step(f"an upgrade is rejected while {name} is deleted"):
                saved = store.get("secret", name) | {"metadata": {"name": name}}
                store.kubectl("delete", "secret", name)
                expect_failure(store.upgrade, f"{name} is missing", "Restore")
                store.kubectl("create", "--filename=-", stdin=json.dumps(saved))

        with step("after an uninstall, an install with three vendors is rejected"):
            store.helm("uninstall")
            wait("all Pods to terminate", 180, lambda: not store.pods())
            expect_failure(lambda: store.install({"vendor.replicas": 3}), "data-ullage-vendor-4", "vendor.replicas=5")

        with step("the README's recovery Pod passes restricted Pod security"):
            readme = (CHART / "README.md").read_text()
            (recover,) = re.findall(r"```yaml\n(apiVersion: v1\nkind: Pod\n.*?)```", readme, re.DOTALL)
            recover = recover.replace("metad-1", "metad-0").replace("--recover-alone", "--recover-alone, --accept-loss")
            store.kubectl("create", "--filename=-", stdin=recover)
            wait("the recovery", 120, lambda: store.get("pod", "recover")["status"]["phase"] in ("Succeeded", "Failed"))
            expect(store.get("pod", "recover")["status"]["phase"] == "Succeeded", store.kubectl("logs", "recover"))
            store.kubectl("delete", "pod", "recover")

        with step("five vendors serve the old objects"):
            store.install({"vendor.replicas": 5})
            load.endpoint = store.endpoint()
            load.check()


def root_keys() -> None:
    with release("root-keys", SMALL | {"auth.existingSecret": "first"}) as store:
        with step("install with auth.existingSecret"):
            store.put_secret("first", rootUser="first-user", rootPassword="first-password")
            store.install()

        with step("an edited Secret takes effect without a restart"):
            before, old_keys = store.pods(), store.root_keys()
            store.put_secret("first", rootUser="second-user", rootPassword="second-password")
            wait("the new keys", 120, lambda: accepts(store, store.root_keys()))
            expect(not accepts(store, old_keys), "the old keys still work")
            store.admin("status")
            store.upgrade()
            expect(store.pods() == before, "Pods were restarted")

        with step("an upgrade without --wait switches to another Secret"):
            store.put_secret("third", rootUser="third-user", rootPassword="third-password")
            store.helm("upgrade", CHART, *store.options({"auth.existingSecret": "third", "buckets": [{"name": "added"}]}))
            wait_for_bucket(store, "added")


def accepts(store: Release, keys: tuple[str, str]) -> bool:
    try:
        client(store.endpoint(), keys).list_buckets()
    except ClientError as error:
        if error.response["Error"]["Code"] != "InvalidAccessKeyId":
            raise
        return False
    return True


def kubectl_apply() -> None:
    with release("kubectl-apply", SMALL) as store:

        def apply(changes: Values) -> None:
            store.kubectl("apply", "--filename=-", stdin=store.helm("template", CHART, *store.options(changes)))

        changes: dict[str, Values] = {"first": {}, "second": {}, "third": {"image.tag": "next"}}
        for bucket, change in changes.items():
            with step(f"helm template | kubectl apply creates the bucket {bucket}, with changes {change}"):
                apply(change | {"buckets": [{"name": bucket}]})
                store.kubectl("rollout", "status", "deploy/ullage-gateway", "--timeout=5m")
                store.kubectl("wait", "--for=condition=Complete", "jobs", "--all", "--timeout=5m")
                wait_for_bucket(store, bucket)

        with step("a deleted KEK is not regenerated"):
            store.kubectl("delete", "jobs", "--all", "--cascade=foreground")
            store.kubectl("delete", "secret", "ullage-kek")
            apply({})
            keygen = "--selector=app.kubernetes.io/component=keygen"
            store.kubectl("wait", "--for=condition=Failed", "jobs", keygen, "--timeout=2m")
            log = store.kubectl("logs", keygen)
            expect("ullage-kek is missing" in log, log)
            expect_failure(lambda: store.get("secret", "ullage-kek"), "NotFound")


def wait_for_bucket(store: Release, bucket: str) -> None:
    wait(f"the bucket {bucket}", 60, lambda: bucket in store.admin("bucket", "list"))
