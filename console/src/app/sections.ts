// The sections of the console, in the order of the navigation. The first that a user may see is that user's home.

import type { ComponentType } from "preact";
import { AccessPage } from "../access";
import { OwnKeysPage } from "../access/OwnKeysPage";
import { iam } from "../api/client";
import { ApiError } from "../api/http";
import { useSession } from "../api/session";
import { BucketsPage } from "../buckets";
import { ClassesPage } from "../classes/ClassesPage";
import { MapPage, OverviewPage, VendorsPage } from "../cluster";
import { useLoad } from "../hooks";
import { ReservationsPage } from "../reservations/ReservationsPage";
import type { IconName } from "../ui";

export interface Section {
  /** The first segment of its routes; the page reads the others itself. */
  path: string;
  title: string;
  icon: IconName;
  page: ComponentType;
  /** For users other than the store's root: refused, reached only by links, or listed if they may list users. */
  others?: "refused" | "unlisted" | "managers";
}

export const SECTIONS: Section[] = [
  { path: "overview", title: "Overview", icon: "overview", page: OverviewPage, others: "refused" },
  { path: "buckets", title: "Buckets", icon: "bucket", page: BucketsPage },
  { path: "map", title: "Map", icon: "map", page: MapPage, others: "unlisted" },
  { path: "vendors", title: "Vendors", icon: "server", page: VendorsPage, others: "refused" },
  { path: "classes", title: "Classes", icon: "layers", page: ClassesPage, others: "refused" },
  { path: "reservations", title: "Reservations", icon: "bookmark", page: ReservationsPage },
  { path: "access", title: "Access", icon: "user", page: AccessPage, others: "managers" },
  { path: "keys", title: "My keys", icon: "key", page: OwnKeysPage },
];

/** The sections in the signed-in user's navigation. */
export function useListedSections(): Section[] {
  const { root } = useSession();
  const { data, error } = useLoad(async () => root || iam("ListUsers", { MaxItems: 1 }), [root]);
  // Where the store could not tell, the page itself will.
  const manages = error instanceof ApiError ? error.status !== 403 : Boolean(data);
  return SECTIONS.filter(({ others }) => root || !others || (others === "managers" && manages));
}
