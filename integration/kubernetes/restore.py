"""A store loses the volumes of all metadata nodes, and is restored as the chart's README describes."""

import json
import secrets
import time
from datetime import UTC, datetime

from disks import NODES, wait_until_healthy
from load import BUCKET, Load, client
from node import wait
from release import SMALL, Release, Values, expect, release, step

# The lag that the documentation promises.
LAG_SECONDS = 10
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
            wait_for_full_backup(store, "s3://backups/store/")

        with step("objects written after the full backup survive the loss of all metadata nodes"):
            load = store.store_objects()
            lose_and_restore(store, load, {})

        with step("end the restore, and back up to a volume instead"):
            store.kubectl("apply", "--filename=-", stdin=json.dumps(CLAIM))
            store.upgrade({"restore.enabled": False, "backup.target": "", "backup.existingClaim": "backups"})
            wait_for_full_backup(store, '"/backups/')

        with step("restore an earlier time from the volume"):
            s3 = client(store.endpoint(), store.root_keys())
            s3.put_object(Bucket=BUCKET, Key="note", Body=b"original")
            time.sleep(LAG_SECONDS)
            until = datetime.now(UTC).isoformat()
            s3.put_object(Bucket=BUCKET, Key="note", Body=b"mistake")
            lose_and_restore(store, load, {"restore.until": until, "metad.replicas": 1})
            body = s3.get_object(Bucket=BUCKET, Key="note")["Body"].read()
            expect(body == b"original", f"the restored object contains {body!r}")

        with step("end the restore; the backup continues"):
            store.upgrade({"restore.enabled": False, "restore.until": "", "metad.replicas": 3})
            wait_for_full_backup(store, '"/backups/')
            load.check()


def restore_from_vendors() -> None:
    values: Values = {"metad.replicas": 3, "vendor.replicas": 3, "classes.STANDARD.copies": 2, "networkPolicy.enabled": True}
    with release("from-vendors", SMALL | values) as store:
        with step("separate services without backup settings survive the loss of all metadata nodes"):
            store.install()
            load = store.store_objects()
            lose_and_restore(store, load, {})
        with step("end the restore"):
            store.upgrade({"restore.enabled": False})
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
            store.upgrade({"restore.enabled": True})
            wait("six online disks", 300, lambda: disk_states(store).count("online") == 6)
            load.check()
        with step("the restored store accepts writes"):
            store.store_objects()


def disk_states(store: Release) -> list[str]:
    return [disk["state"] for disk in json.loads(store.admin("--json", "disk", "list"))]


def wait_for_full_backup(store: Release, place: str) -> None:
    def is_complete() -> bool:
        lines = store.kubectl("logs", "deploy/ullage-backup").splitlines()
        return any("full backup complete" in line and place in line for line in lines)

    wait("a full backup", 180, is_complete)


def lose_and_restore(store: Release, load: Load, changes: Values) -> None:
    time.sleep(LAG_SECONDS)
    store.kubectl("delete", "statefulset", "ullage-metad")
    store.kubectl("delete", "pvc", "--selector=app.kubernetes.io/instance=ullage,app.kubernetes.io/component=metad")
    store.upgrade({"restore.enabled": True} | changes)
    wait("a working store", 180, lambda: store.admin("doctor"))
    load.check()
