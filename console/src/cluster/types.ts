// Types shared by the cluster pages.

import type { Disk, Vendor as ListedVendor, Routes, VendorPath, VendorPlanStatus } from "../api-types";

/** An entry of /v1/vendors, joined with its entries of /v1/status, /v1/paths and /v1/disks. */
export interface Vendor extends Omit<ListedVendor, "path"> {
  planStatus?: VendorPlanStatus;
  /** The network path from this gateway. */
  path?: VendorPath;
  diskPath?: ListedVendor["path"];
  disk?: Disk;
}

/** The query parameters with which all of these routes identify an object. */
export type ObjectName = Pick<
  Routes[`GET /v1/fat/${"object" | "history" | "why"}`]["query"],
  "bucket" | "key" | "version"
>;
