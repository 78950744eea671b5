// Detects common errors and risks in a policy as the user types. The checks are advisory: the server validates the
// policy on save.

export interface Finding {
  /** "bad" means that the policy will be rejected or cannot work. "warn" means that it may have unintended effects. */
  tone: "bad" | "warn";
  message: string;
}

type Fields = Record<string, unknown>;

/** The only finding that blocks saving, because the server would accept the placeholder. */
export const NO_BUCKET = "Replace BUCKET with the name of a bucket.";

const S3_ARN = "arn:aws:s3:::";
const POLICY_FIELDS = ["Version", "Id", "Statement"];
const STATEMENT_FIELDS = [
  "Sid",
  "Effect",
  "Condition",
  ...["Principal", "Action", "Resource"].flatMap((name) => [name, `Not${name}`]),
];
const OBJECT_ACTION = /^s3:(Get|Put|Delete)Object\w*$/i;
const BUCKET_ACTION = /^s3:(Get|Put|Delete|List|Create)Bucket\w*$/i;

const bad = (message: string): Finding => ({ tone: "bad", message });
const warn = (message: string): Finding => ({ tone: "warn", message });

/** Checks a bucket policy, or a user or group policy if `bucket` is omitted. */
export function checkPolicy(text: string, bucket?: string): Finding[] {
  let policy: unknown;
  try {
    policy = JSON.parse(text.trim());
  } catch (error) {
    return [bad(`This is not valid JSON: ${(error as Error).message}`)];
  }
  if (!isObject(policy)) return [bad("A policy must be a JSON object with Version and Statement.")];
  const findings = unknownFields(policy, POLICY_FIELDS);
  if (policy.Version !== "2012-10-17") {
    if (policy.Version !== undefined && policy.Version !== "2008-10-17")
      findings.push(bad("Version must be “2012-10-17”."));
    else if (text.includes("${")) findings.push(warn("Variables work only with Version “2012-10-17”."));
  }
  const statements = list(policy.Statement);
  if (!statements.length) findings.push(bad("The policy has no Statement."));
  for (const [index, statement] of statements.entries()) {
    const found = isObject(statement)
      ? [...checkStructure(statement, bucket), ...checkResources(statement, bucket), ...checkRisks(statement)]
      : [bad("A statement must be a JSON object.")];
    findings.push(
      ...found.map(({ tone, message }) => ({ tone, message: `Statement ${index + 1}: ${message}` })),
    );
  }
  return findings;
}

function* checkStructure(statement: Fields, bucket?: string): Iterable<Finding> {
  yield* unknownFields(statement, STATEMENT_FIELDS);
  if (statement.Effect !== "Allow" && statement.Effect !== "Deny")
    yield bad("Effect must be “Allow” or “Deny”.");
  for (const name of bucket ? ["Principal", "Action", "Resource"] : ["Action", "Resource"]) {
    const given = [name, `Not${name}`].filter((field) => list(statement[field]).length);
    if (given.length !== 1) yield bad(`Specify either ${name} or Not${name}.`);
  }
  if (!bucket && (statement.Principal || statement.NotPrincipal))
    yield bad("Only bucket policies can have a Principal.");
  for (const action of texts(statement.Action ?? statement.NotAction)) {
    if (!/^(\*|[\w*?-]+:[\w*?]+)$/.test(action))
      yield bad(`“${action}” is not a valid action. Use a name such as s3:GetObject.`);
  }
}

function* checkResources(statement: Fields, bucket?: string): Iterable<Finding> {
  const all = texts(statement.Resource);
  for (const resource of all) {
    const resourceBucket = /^arn:aws:s3:::([^/*?$]+)(\/|$)/.exec(resource)?.[1];
    if (resource !== "*" && !resource.startsWith("arn:"))
      yield bad(`Write “${resource}” as ${S3_ARN}${resource}.`);
    else if (resourceBucket === "BUCKET") yield bad(NO_BUCKET);
    else if (bucket && resourceBucket && resourceBucket !== bucket)
      yield bad(`${resource} is outside this bucket.`);
  }
  if (!all.length || !all.every((resource) => resource.startsWith(S3_ARN))) return;
  for (const action of texts(statement.Action)) {
    if (OBJECT_ACTION.test(action) && !all.some((resource) => /[/*?$]/.test(resource))) {
      yield bad(`${action} applies to objects: add a resource such as ${all[0]}/*.`);
    }
    if (BUCKET_ACTION.test(action) && all.every((resource) => /^[^$]*\//.test(resource))) {
      yield bad(`${action} applies to a bucket: add the resource ${all[0]?.split("/")[0]}.`);
    }
  }
}

function* checkRisks({ Effect, Principal, Action, NotAction, Condition }: Fields): Iterable<Finding> {
  const actions = texts(Action);
  const isPublic = texts(isObject(Principal) ? Principal.AWS : Principal).includes("*");
  if (isPublic && Effect === "Allow") {
    const reads = !NotAction && actions.every((action) => /^s3:(Get|List)/i.test(action));
    yield warn(
      `Anyone${Condition ? " who meets the condition" : ""} can ${reads ? "read" : "make changes"} without credentials.`,
    );
  }
  if (isPublic && Effect === "Deny" && !Condition)
    yield warn("This denies all users, including the bucket owner.");
  if (!Principal && Effect === "Allow" && actions.some((action) => /^(iam:)?\*$/i.test(action))) {
    yield warn("This can include managing users and their permissions. To allow only S3, use s3:*.");
  }
}

function unknownFields(fields: Fields, known: string[]): Finding[] {
  return Object.keys(fields)
    .filter((name) => !known.includes(name))
    .map((name) => bad(`“${name}” is not one of ${known.join(", ")}.`));
}

function isObject(value: unknown): value is Fields {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function list(value: unknown): unknown[] {
  return value === undefined ? [] : [value].flat();
}

function texts(value: unknown): string[] {
  return list(value).map((item) => (typeof item === "string" ? item : JSON.stringify(item)));
}
