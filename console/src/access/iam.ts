// What the pages ask of IAM, where that takes more than one call or some reading.

import { iam } from "../api/client";
import type { Query } from "../api/http";
import { child, children, text, textOf, type Xml } from "../api/xml";

/** Who has policies; `kind` as it stands in the names of IAM's actions. */
export interface Holder {
  kind: "User" | "Group" | "Role";
  name: string;
}

/** A managed policy, or without `arn` one that is written inline. */
export interface HeldPolicy {
  name: string;
  arn?: string;
}

export interface ManagedPolicy {
  name: string;
  arn: string;
  description: string;
  uses: number;
  builtIn: boolean;
}

export interface AccessKey {
  id: string;
  active: boolean;
  created: string;
}

export interface PolicyVersion {
  id: string;
  current: boolean;
  created: string;
}

/** The inline policy as which IAM shows what the admin API gave a user. IAM cannot write it. */
export const BASE_POLICY = "ullage-user-policy";
export const NAME_HINT = "Letters, digits and _+=,.@-";

export function named({ kind, name }: Holder): Query {
  return { [`${kind}Name`]: name };
}

/** The account's users, or the members of a group. */
export async function listUsers(group?: string): Promise<string[]> {
  return (await all(group ? "GetGroup" : "ListUsers", { GroupName: group }, "Users/member/UserName")).map(
    textOf,
  );
}

/** The account's groups, or those of a user. */
export async function listGroups(user?: string): Promise<string[]> {
  return (
    await all(user ? "ListGroupsForUser" : "ListGroups", { UserName: user }, "Groups/member/GroupName")
  ).map(textOf);
}

/** A user's keys, or the caller's own. */
export async function listKeys(user?: string): Promise<AccessKey[]> {
  return (await all("ListAccessKeys", { UserName: user }, "AccessKeyMetadata/member")).map((key) => ({
    id: text(key, "AccessKeyId"),
    active: text(key, "Status") === "Active",
    created: text(key, "CreateDate"),
  }));
}

export async function listPolicies(): Promise<ManagedPolicy[]> {
  return (await all("ListPolicies", {}, "Policies/member")).map(managedPolicy);
}

export async function getPolicy(arn: string): Promise<ManagedPolicy> {
  return managedPolicy(child(await iam("GetPolicy", { PolicyArn: arn }), "Policy"));
}

/** The newest first. */
export async function listVersions(arn: string): Promise<PolicyVersion[]> {
  return (await all("ListPolicyVersions", { PolicyArn: arn }, "Versions/member")).map((version) => ({
    id: text(version, "VersionId"),
    current: text(version, "IsDefaultVersion") === "true",
    created: text(version, "CreateDate"),
  }));
}

export async function versionDocument(arn: string, version?: string): Promise<string> {
  return decodeURIComponent(
    text(await iam("GetPolicyVersion", { PolicyArn: arn, VersionId: version }), "PolicyVersion/Document"),
  );
}

export async function inlineDocument(holder: Holder, name: string): Promise<string> {
  return decodeURIComponent(
    text(await iam(`Get${holder.kind}Policy`, { ...named(holder), PolicyName: name }), "PolicyDocument"),
  );
}

export async function listHolders(arn: string): Promise<Holder[]> {
  const found = await pages("ListEntitiesForPolicy", { PolicyArn: arn });
  return (["Group", "User", "Role"] as const).flatMap((kind) =>
    found
      .flatMap((page) => children(page, `Policy${kind}s/member/${kind}Name`))
      .map((name) => ({ kind, name: textOf(name) })),
  );
}

export async function listHeldPolicies(holder: Holder): Promise<HeldPolicy[]> {
  const [attached, inline] = await Promise.all([
    all(`ListAttached${holder.kind}Policies`, named(holder), "AttachedPolicies/member"),
    all(`List${holder.kind}Policies`, named(holder), "PolicyNames/member"),
  ]);
  return [
    ...attached.map((policy) => ({ name: text(policy, "PolicyName"), arn: text(policy, "PolicyArn") })),
    ...inline.map((name) => ({ name: textOf(name) })),
  ];
}

export async function removePolicy(holder: Holder, { name, arn }: HeldPolicy): Promise<void> {
  if (arn) await iam(`Detach${holder.kind}Policy`, { ...named(holder), PolicyArn: arn });
  else await iam(`Delete${holder.kind}Policy`, { ...named(holder), PolicyName: name });
}

/** IAM deletes only a user who has nothing left. The keys go first, since taking a policy away may lift a Deny. */
export async function deleteUser(name: string, ownKey: string): Promise<void> {
  const user: Holder = { kind: "User", name };
  const [keys, groups, policies] = await Promise.all([
    listKeys(name),
    listGroups(name),
    listHeldPolicies(user),
  ]);
  if (keys.some((key) => key.id === ownKey))
    throw new Error("You are signed in as this user. Ask another administrator to delete it.");
  for (const key of keys) await iam("DeleteAccessKey", { UserName: name, AccessKeyId: key.id });
  for (const group of groups) await iam("RemoveUserFromGroup", { UserName: name, GroupName: group });
  for (const policy of policies) await removePolicy(user, policy);
  await iam("DeleteUser", { UserName: name });
}

export async function deleteGroup(name: string): Promise<void> {
  const group: Holder = { kind: "Group", name };
  const [users, policies] = await Promise.all([listUsers(name), listHeldPolicies(group)]);
  for (const user of users) await iam("RemoveUserFromGroup", { UserName: user, GroupName: name });
  for (const policy of policies) await removePolicy(group, policy);
  await iam("DeleteGroup", { GroupName: name });
}

/** Leaves a policy that is in use as it is, with all its versions. */
export async function deletePolicy(arn: string): Promise<void> {
  if ((await getPolicy(arn)).uses)
    throw new Error("This policy is in use. Remove it from all who have it first.");
  for (const version of await listVersions(arn)) {
    if (!version.current) await iam("DeletePolicyVersion", { PolicyArn: arn, VersionId: version.id });
  }
  await iam("DeletePolicy", { PolicyArn: arn });
}

/** Refuses a name that is in use, in any case, where the store would replace what has it. */
export async function requireNewInline(holder: Holder, name: string): Promise<void> {
  const held = await listHeldPolicies(holder);
  if (held.some((policy) => !policy.arn && policy.name.toLowerCase() === name.toLowerCase())) {
    throw new Error(`There is an inline policy “${name}” already. Edit it, or choose another name.`);
  }
}

function managedPolicy(policy: Xml | undefined): ManagedPolicy {
  const arn = text(policy, "Arn");
  return {
    arn,
    name: text(policy, "PolicyName"),
    description: text(policy, "Description"),
    uses: Number(text(policy, "AttachmentCount")) + Number(text(policy, "PermissionsBoundaryUsageCount")),
    builtIn: arn.startsWith("arn:aws:iam::aws:"),
  };
}

async function all(action: string, parameters: Query, path: string): Promise<Xml[]> {
  return (await pages(action, parameters)).flatMap((page) => children(page, path));
}

/** Every page of a listing. IAM's quotas bound their number. */
async function pages(action: string, parameters: Query): Promise<(Xml | undefined)[]> {
  const found = [];
  let marker: string | undefined;
  do {
    const page = await iam(action, { ...parameters, Marker: marker });
    found.push(page);
    marker = text(page, "Marker");
  } while (marker);
  return found;
}
