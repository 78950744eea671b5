// The sections of the console, in the order of the navigation. The first that a user may see is that user's home.

import type { ComponentType } from "preact";
import { BucketsPage } from "../buckets";
import { MapPage, OverviewPage, VendorsPage } from "../cluster";
import type { IconName } from "../ui";

export interface Section {
  /** The first segment of its routes; the page reads the others itself. */
  path: string;
  title: string;
  icon: IconName;
  page: ComponentType;
  /** For users other than the store's root: refused, or reached only by links. */
  others?: "refused" | "unlisted";
}

export const SECTIONS: Section[] = [
  { path: "overview", title: "Overview", icon: "overview", page: OverviewPage, others: "refused" },
  { path: "buckets", title: "Buckets", icon: "bucket", page: BucketsPage },
  { path: "map", title: "Map", icon: "map", page: MapPage, others: "unlisted" },
  { path: "vendors", title: "Vendors", icon: "server", page: VendorsPage, others: "refused" },
];
