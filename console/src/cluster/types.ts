// Types shared by the cluster pages.

import type { Vendor as ListedVendor, Routes, VendorPath, VendorPlanStatus } from "../api-types";

/** An entry of /v1/vendors, joined with its entries of /v1/status and /v1/paths. */
export interface Vendor extends ListedVendor {
  planStatus?: VendorPlanStatus;
  path?: VendorPath;
}

/** The query parameters with which all of these routes identify an object. */
export type ObjectName = Pick<
  Routes[`GET /v1/fat/${"object" | "history" | "why"}`]["query"],
  "bucket" | "key" | "version"
>;
