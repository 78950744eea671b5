// Where users, groups and policies have their pages. Names are parameters, since they may be anything.

import { href } from "../router";
import { Name } from "../ui";
import type { Holder } from "./iam";

export const listHref = (list: string) => href(["access", list]);
export const holderHref = ({ kind, name }: Holder) => href(["access", kind.toLowerCase()], { name });
export const policyHref = (arn: string) => href(["access", "policy"], { arn });

export function HolderLink(holder: Holder) {
  const name = <Name value={holder.name} />;
  return holder.kind === "Role" ? name : <a href={holderHref(holder)}>{name}</a>;
}
