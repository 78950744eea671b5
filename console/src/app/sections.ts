// The console's sections in navigation order. A user's home page is the first section listed for that user.

import type { ComponentType } from "preact";
import { AccessPage } from "../access";
import { OwnKeysPage } from "../access/OwnKeysPage";
import { iam } from "../api/client";
import { ApiError } from "../api/http";
import { useAdminRights, useSession } from "../api/session";
import { BucketsPage } from "../buckets";
import { ClassesPage } from "../classes/ClassesPage";
import { MapPage, OverviewPage, VendorsPage } from "../cluster";
import { EncryptionPage } from "../encryption/EncryptionPage";
import { useLoad } from "../hooks";
import { ImportsPage } from "../imports/ImportsPage";
import { ReservationsPage } from "../reservations/ReservationsPage";
import { RestorePage } from "../restore/RestorePage";
import { TargetsPage } from "../targets/TargetsPage";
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
  userAccess?: "denied" | "unlisted" | "managers";
  /** Roles have no access keys and cannot call the admin API. */
  deniedToRoles?: true;
  /** The section is in no user's navigation. */
  linkOnly?: true;
}

export const SECTIONS: Section[] = [
  { path: "overview", title: "Overview", icon: "overview", page: OverviewPage, userAccess: "denied" },
  { path: "buckets", title: "Buckets", icon: "bucket", page: BucketsPage },
  { path: "map", title: "Map", icon: "map", page: MapPage, userAccess: "unlisted", deniedToRoles: true },
  { path: "vendors", title: "Vendors", icon: "server", page: VendorsPage, userAccess: "denied" },
  { path: "classes", title: "Classes", icon: "layers", page: ClassesPage, userAccess: "denied" },
  {
    path: "reservations",
    title: "Reservations",
    icon: "bookmark",
    page: ReservationsPage,
    deniedToRoles: true,
  },
  { path: "targets", title: "Targets", icon: "send", page: TargetsPage, userAccess: "denied" },
  { path: "encryption", title: "Encryption", icon: "lock", page: EncryptionPage, userAccess: "denied" },
  { path: "imports", title: "Imports", icon: "download", page: ImportsPage, userAccess: "denied" },
  { path: "access", title: "Access", icon: "user", page: AccessPage, userAccess: "managers" },
  { path: "keys", title: "My keys", icon: "key", page: OwnKeysPage, deniedToRoles: true },
  {
    path: "restore",
    title: "Restore",
    icon: "refresh",
    page: RestorePage,
    userAccess: "denied",
    linkOnly: true,
  },
];

/** Returns the sections to show in the signed-in user's navigation. */
export function useListedSections(): Section[] {
  const { person } = useSession();
  const { canView } = useAdminRights();
  const { data, error } = useLoad(async () => canView || iam("ListUsers", { MaxItems: 1 }), [canView]);
  // If the check fails with an error other than 403, list the section and let its page report the error.
  const canListUsers = error instanceof ApiError ? error.status !== 403 : Boolean(data);
  return SECTIONS.filter((section) => !section.linkOnly && !(person?.role && section.deniedToRoles)).filter(
    ({ userAccess }) => canView || !userAccess || (userAccess === "managers" && canListUsers),
  );
}
