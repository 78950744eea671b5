// Links to user, group and policy pages. Names go in query parameters because they can contain any character.

import { href } from "../router";
import { Name } from "../ui";
import type { Identity } from "./iam";

export const listHref = (list: string) => href(["access", list]);
export const identityHref = ({ kind, name }: Identity) => href(["access", kind.toLowerCase()], { name });
export const policyHref = (arn: string) => href(["access", "policy"], { arn });

export function IdentityLink(identity: Identity) {
  const name = <Name value={identity.name} />;
  return identity.kind === "Role" ? name : <a href={identityHref(identity)}>{name}</a>;
}
