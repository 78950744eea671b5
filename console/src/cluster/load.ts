// Admin API queries shared by the cluster pages.

import { admin } from "../api/client";
import type { Disk, Estimate, Status } from "../api-types";
import { type Resource, useLoad } from "../hooks";
import type { Vendor } from "./types";
import { compareNames } from "./vendor";

/** Vendors report once a second, so much faster polling would show nothing new. */
export const REFRESH_MS = 2000;
/** Each poll transfers all vendors, so the interval grows by `REFRESH_MS` for this many. */
const VENDORS_PER_REFRESH = 500;
/** Polled less often, because each estimate makes the leader evaluate thousands of copies. */
const WHAT_IF_REFRESH_MS = 15_000;

export interface Cluster {
  status: Status;
  /** Sorted by name. */
  vendors: Vendor[];
  removed: Vendor[];
  /** The `--disk` paths of all nodes, including those without a vendor. */
  disks: Disk[];
}

/** Polls the cluster's status, vendors, paths and disks. */
export function useCluster(): Resource<Cluster> {
  return useLoad(loadCluster, [], {
    intervalMs: REFRESH_MS,
    slowdown: ({ vendors, removed }) => (vendors.length + removed.length) / VENDORS_PER_REFRESH,
  });
}

/** Estimates the moves that removing these vendors would cause. The result is null if the list is empty. */
export function useWhatIf(leaving: Vendor[]): Resource<Estimate | null> {
  // The API matches names before IDs. Zero padding distinguishes vendor ID 2 from a vendor named "2".
  const without = leaving.map((it) => String(it.vendor).padStart(20, "0")).join(",");
  return useLoad(
    async (signal) => (without ? admin("GET", "fat/what-if", { query: { without }, signal }) : null),
    [without],
    { intervalMs: without ? WHAT_IF_REFRESH_MS : undefined },
  );
}

async function loadCluster(signal: AbortSignal): Promise<Cluster> {
  const [status, listed, paths] = await Promise.all([
    admin("GET", "status", { signal }),
    // To report device paths, the gateway would call every vendor and wait for unresponsive ones.
    admin("GET", "vendors", { query: { device_paths: false }, signal }),
    admin("GET", "paths", { signal }),
  ]);
  // A store without a protection report has no disks.
  const disks = status.protection ? await admin("GET", "disks", { signal }) : [];
  const disksByVendor = new Map(disks.map((it) => [it.vendor, it]));
  const planStatuses = new Map(status.vendors?.map((it) => [it.vendor, it]));
  const pathsByVendor = new Map(paths.map((it) => [it.vendor, it]));
  const all = listed
    .map((it) => ({
      ...it,
      planStatus: planStatuses.get(it.vendor),
      path: pathsByVendor.get(it.vendor),
      diskPath: it.path,
      disk: disksByVendor.get(it.vendor),
    }))
    .sort((a, b) => compareNames(a.name, b.name));
  return {
    status,
    disks: disks.sort((a, b) => compareNames(a.machine, b.machine) || compareNames(a.path, b.path)),
    vendors: all.filter((it) => it.state !== "revoked"),
    removed: all.filter((it) => it.state === "revoked"),
  };
}
