// The routes under #/access.

import { useRoute } from "../router";
import { AccountsPage } from "./AccountsPage";
import { GroupPage } from "./GroupPage";
import { IdentitiesPage } from "./IdentitiesPage";
import { PoliciesPage } from "./PoliciesPage";
import { PolicyPage } from "./PolicyPage";
import { UserPage } from "./UserPage";
import { UsersPage } from "./UsersPage";

export function AccessPage() {
  const { path, query } = useRoute();
  const [name, arn] = [query.get("name"), query.get("arn")];
  if (path[1] === "user" && name) return <UserPage key={name} name={name} />;
  if (path[1] === "group" && name) return <GroupPage key={name} name={name} />;
  if (path[1] === "policy" && arn) return <PolicyPage key={arn} arn={arn} />;
  if (path[1] === "groups") return <IdentitiesPage kind="Group" />;
  if (path[1] === "policies") return <PoliciesPage />;
  if (path[1] === "accounts") return <AccountsPage />;
  return <UsersPage />;
}
