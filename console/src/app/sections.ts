// The console's sections in navigation order. A user's home page is the first section listed for that user.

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
  /** The first route segment. The page parses the remaining ones. */
  path: string;
  title: string;
  icon: IconName;
  page: ComponentType;
  /**
   * "denied" blocks the section, "unlisted" makes it reachable only through links, and "managers" lists it for
   * users who can call ListUsers. By default, all users see it.
   */
  nonRootAccess?: "denied" | "unlisted" | "managers";
}

export const SECTIONS: Section[] = [
  { path: "overview", title: "Overview", icon: "overview", page: OverviewPage, nonRootAccess: "denied" },
  { path: "buckets", title: "Buckets", icon: "bucket", page: BucketsPage },
  { path: "map", title: "Map", icon: "map", page: MapPage, nonRootAccess: "unlisted" },
  { path: "vendors", title: "Vendors", icon: "server", page: VendorsPage, nonRootAccess: "denied" },
  { path: "classes", title: "Classes", icon: "layers", page: ClassesPage, nonRootAccess: "denied" },
  { path: "reservations", title: "Reservations", icon: "bookmark", page: ReservationsPage },
  { path: "access", title: "Access", icon: "user", page: AccessPage, nonRootAccess: "managers" },
  { path: "keys", title: "My keys", icon: "key", page: OwnKeysPage },
];

/** Returns the sections to show in the signed-in user's navigation. */
export function useListedSections(): Section[] {
  const { root } = useSession();
  const { data, error } = useLoad(async () => root || iam("ListUsers", { MaxItems: 1 }), [root]);
  // If the check fails with an error other than 403, list the section and let its page report the error.
  const canListUsers = error instanceof ApiError ? error.status !== 403 : Boolean(data);
  return SECTIONS.filter(
    ({ nonRootAccess }) => root || !nonRootAccess || (nonRootAccess === "managers" && canListUsers),
  );
}
