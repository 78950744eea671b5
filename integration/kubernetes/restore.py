"""A store loses the volumes of all metadata nodes, and its restore is previewed and accepted as the chart's README describes."""

import json
import secrets
import time
from datetime import UTC, datetime
from typing import Any

from disks import NODES, wait_until_healthy
from load import BUCKET, Load, client
from node import wait
from release import SMALL, Release, Values, expect, expect_failure, release, step

# The lag that the documentation promises.
LAG_SECONDS = 10
S3_PLACE = "s3://backups/store/"
VOLUME_PLACE = '"/backups/'
TO_VAULT = {"to": [{"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "vault"}}}], "ports": [{"port": 9000}]}
CLAIM = {
    "apiVersion": "v1",
    "kind": "PersistentVolumeClaim",
    "metadata": {"name": "backups"},
    "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
}


def restore() -> None:
    values: Values = {
        "metad.replicas": 3,
        "networkPolicy.enabled": True,
        "networkPolicy.jobsEgress": [TO_VAULT],
        "backup.enabled": True,
        "backup.follow": True,
        "backup.target": "s3://backups/store",
        "backup.endpoint": "http://ullage.vault.svc.cluster.local:9000",
        "backup.existingSecret": "vault-keys",
        "backup.encryptionSecret": "backup-encryption",
    }
    with release("vault", SMALL) as vault, release("restore", SMALL | values) as store:
        with step("install a store with an encrypted, continuous backup to a second store"):
            vault.install({"buckets": [{"name": "backups"}]})
            access_key, secret_key = vault.root_keys()
            store.put_secret("vault-keys", AWS_ACCESS_KEY_ID=access_key, AWS_SECRET_ACCESS_KEY=secret_key)
            store.put_secret("backup-encryption", key=secrets.token_hex(32))
            store.install()
            wait_for_full_backup(store, S3_PLACE)

        with step("a preview has the objects written after the full backup, and is neither changed nor backed up"):
            load = store.store_objects()
            lose_metadata(store)
            backups = full_backups(store, S3_PLACE)
            preview(store, load, {"buckets": [{"name": "declared"}]})
            expect("declared" not in bucket_names(store), "a bucket was created in the preview")
            expect(full_backups(store, S3_PLACE) == backups, "the preview was backed up")

        with step("after acceptance, the values are applied and the backup resumes, without another upgrade"):
            accept(store, load)
            wait("the bucket from the values", 120, lambda: "declared" in bucket_names(store))
            wait_for_full_backup(store, S3_PLACE, backups)

        with step("with the restore values still set, back up to a volume instead"):
            store.kubectl("apply", "--filename=-", stdin=json.dumps(CLAIM))
            store.upgrade({"backup.target": "", "backup.existingClaim": "backups"})
            wait_for_full_backup(store, VOLUME_PLACE)
            expect(report(store)["state"] == "none", "the upgrade started another preview")

        with step("restore an earlier time from the volume"):
            until = overwrite_note(store)
            lose_metadata(store)
            backups = full_backups(store, VOLUME_PLACE)
            preview(store, load, {"restore.until": until, "metad.replicas": 1})
            expect_failure(lambda: store.admin("restore", "accept", "--yes"), "--discard-later")
            accept(store, load)
            expect_note(store, b"original")
            wait_for_full_backup(store, VOLUME_PLACE, backups)

        with step("remove the restore values, and return to three metadata nodes"):
            store.upgrade({"restore.enabled": False, "restore.until": "", "metad.replicas": 3})
            load.check()


def restore_from_vendors() -> None:
    values: Values = {"metad.replicas": 3, "vendor.replicas": 3, "classes.STANDARD.copies": 2, "networkPolicy.enabled": True}
    with release("from-vendors", SMALL | values) as store:
        with step("separate services without backup settings survive the loss of all metadata nodes"):
            store.install()
            load = store.store_objects()
            lose_metadata(store)
            preview(store, load, {})
            accept(store, load)
        with step("preview an earlier time of the working store"):
            until = overwrite_note(store)
            expect_failure(lambda: store.upgrade({"restore.until": until}), "delete statefulset ullage-metad")
            stop_metadata_nodes(store)
            preview(store, load, {})
            expect_note(store, b"original")
        with step("cancel the preview"):
            stop_metadata_nodes(store)
            store.upgrade({"restore.enabled": False, "restore.until": ""})
            wait("a working store", 180, lambda: store.admin("doctor"))
            expect_note(store, b"mistake")
            load.check()

    with release("from-disks", NODES | {"node.replicas": 3, "node.disks.count": 2}) as store:
        with step("install three Pods with disks"):
            store.install()
            load = store.store_objects()
            wait_until_healthy(store, 6)
            time.sleep(LAG_SECONDS)
        with step("all Pods lose their metadata volumes, and the first also loses a disk"):
            # Without their grace period, the Pods stop as in a power cut.
            store.kubectl("delete", "statefulset", "ullage-node", "--cascade=orphan")
            store.kubectl("delete", "pods", *(f"ullage-node-{number}" for number in range(3)), "--grace-period=1")
            store.kubectl("delete", "pvc", "disk-1-ullage-node-0", *(f"data-ullage-node-{number}" for number in range(3)))
            preview(store, load, {}, has_absent=True)
            expect_failure(lambda: store.admin("restore", "accept", "--yes"), "--without-absent")
            accept(store, load)
            wait("six online disks", 300, lambda: disk_states(store).count("online") == 6)
            load.check()
        with step("the restored store accepts writes"):
            store.store_objects()


def disk_states(store: Release) -> list[str]:
    return [disk["state"] for disk in json.loads(store.admin("--json", "disk", "list"))]


def bucket_names(store: Release) -> list[str]:
    return [bucket["Name"] for bucket in client(store.endpoint(), store.root_keys()).list_buckets()["Buckets"]]


def full_backups(store: Release, place: str) -> int:
    """Returns the number of full backups that the current backup Pod has completed."""
    lines = store.kubectl("logs", "deploy/ullage-backup").splitlines()
    return sum("full backup complete" in line and place in line for line in lines)


def wait_for_full_backup(store: Release, place: str, earlier: int = 0) -> None:
    wait("a full backup", 180, lambda: full_backups(store, place) > earlier)


def overwrite_note(store: Release) -> str:
    """Writes an object twice, and returns a time between the writes."""
    s3 = client(store.endpoint(), store.root_keys())
    s3.put_object(Bucket=BUCKET, Key="note", Body=b"original")
    time.sleep(LAG_SECONDS)
    between = datetime.now(UTC).isoformat()
    s3.put_object(Bucket=BUCKET, Key="note", Body=b"mistake")
    return between


def expect_note(store: Release, expected: bytes) -> None:
    body = client(store.endpoint(), store.root_keys()).get_object(Bucket=BUCKET, Key="note")["Body"].read()
    expect(body == expected, f"the object contains {body!r} instead of {expected!r}")


def stop_metadata_nodes(store: Release) -> None:
    """Stops them once the backups have all writes."""
    time.sleep(LAG_SECONDS)
    store.kubectl("delete", "statefulset", "ullage-metad", "--cascade=foreground")


def lose_metadata(store: Release) -> None:
    stop_metadata_nodes(store)
    store.kubectl("delete", "pvc", "--selector=app.kubernetes.io/instance=ullage,app.kubernetes.io/component=metad")


def report(store: Release) -> Any:
    return json.loads(store.admin("restore", "status", "--json"))


def preview(store: Release, load: Load, changes: Values, *, has_absent: bool = False) -> None:
    """Starts a preview with `helm upgrade --wait`, and reads all objects from it."""

    def is_complete() -> bool:
        found = report(store)
        return (found["state"], found["unreadable_objects"], found["needs"]["without_absent"]) == ("preview", 0, has_absent)

    store.upgrade({"restore.enabled": True} | changes)
    wait("a preview with all objects", 180, is_complete)
    load.check()


def accept(store: Release, load: Load) -> None:
    """Accepts the preview with the consents that it needs, and reads all objects from the restored store."""
    found = report(store)
    flags = [f"--{name.replace('_', '-')}" for name, is_needed in found["needs"].items() if is_needed]
    store.admin("restore", "accept", found["id"], "--yes", *flags)
    wait("a working store", 180, lambda: store.admin("doctor"))
    load.check()
