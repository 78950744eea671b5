// Finds common mistakes and risks in a policy while it is typed. It only advises: the store judges a policy when it is saved.

export interface Finding {
  /** "bad" will be refused or cannot work; "warn" may not be what was meant. */
  tone: "bad" | "warn";
  message: string;
}

type Fields = Record<string, unknown>;

/** The one mistake that keeps a policy from being saved, since the store would take it. */
export const NO_BUCKET = "Replace BUCKET by the name of a bucket.";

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

/** Checks the policy of `bucket`, or without one that of a user or group. */
export function checkPolicy(text: string, bucket?: string): Finding[] {
  let policy: unknown;
  try {
    policy = JSON.parse(text.trim());
  } catch (error) {
    return [bad(`This is not valid JSON: ${(error as Error).message}`)];
  }
  if (!isObject(policy)) return [bad("A policy is an object with Version and Statement.")];
  const findings = unknownFields(policy, POLICY_FIELDS);
  if (policy.Version !== "2012-10-17") {
    if (policy.Version !== undefined && policy.Version !== "2008-10-17")
      findings.push(bad("Version must be “2012-10-17”."));
    else if (text.includes("${")) findings.push(warn("Variables work only with Version “2012-10-17”."));
  }
  const statements = list(policy.Statement);
  if (!statements.length) findings.push(bad("There is no Statement."));
  for (const [index, statement] of statements.entries()) {
    const found = isObject(statement)
      ? [...form(statement, bucket), ...resources(statement, bucket), ...risks(statement)]
      : [bad("It must be an object.")];
    findings.push(
      ...found.map(({ tone, message }) => ({ tone, message: `Statement ${index + 1}: ${message}` })),
    );
  }
  return findings;
}

function* form(statement: Fields, bucket?: string): Iterable<Finding> {
  yield* unknownFields(statement, STATEMENT_FIELDS);
  if (statement.Effect !== "Allow" && statement.Effect !== "Deny")
    yield bad("Effect must be “Allow” or “Deny”.");
  for (const name of bucket ? ["Principal", "Action", "Resource"] : ["Action", "Resource"]) {
    const given = [name, `Not${name}`].filter((field) => list(statement[field]).length);
    if (given.length !== 1) yield bad(`It needs either ${name} or Not${name}.`);
  }
  if (!bucket && (statement.Principal || statement.NotPrincipal))
    yield bad("Only a bucket's policy has a Principal.");
  for (const action of texts(statement.Action ?? statement.NotAction)) {
    if (!/^(\*|[\w*?-]+:[\w*?]+)$/.test(action)) yield bad(`“${action}” is not an action like s3:GetObject.`);
  }
}

function* resources(statement: Fields, bucket?: string): Iterable<Finding> {
  const all = texts(statement.Resource);
  for (const resource of all) {
    const named = /^arn:aws:s3:::([^/*?$]+)(\/|$)/.exec(resource)?.[1];
    if (resource !== "*" && !resource.startsWith("arn:"))
      yield bad(`Write “${resource}” as ${S3_ARN}${resource}.`);
    else if (named === "BUCKET") yield bad(NO_BUCKET);
    else if (bucket && named && named !== bucket) yield bad(`${resource} is outside this bucket.`);
  }
  if (!all.length || !all.every((resource) => resource.startsWith(S3_ARN))) return;
  for (const action of texts(statement.Action)) {
    if (OBJECT_ACTION.test(action) && !all.some((resource) => /[/*?$]/.test(resource))) {
      yield bad(`${action} is about objects: add a resource like ${all[0]}/*.`);
    }
    if (BUCKET_ACTION.test(action) && all.every((resource) => /^[^$]*\//.test(resource))) {
      yield bad(`${action} is about a bucket: add the resource ${all[0]?.split("/")[0]}.`);
    }
  }
}

function* risks({ Effect, Principal, Action, NotAction, Condition }: Fields): Iterable<Finding> {
  const actions = texts(Action);
  const everybody = texts(isObject(Principal) ? Principal.AWS : Principal).includes("*");
  if (everybody && Effect === "Allow") {
    const reads = !NotAction && actions.every((action) => /^s3:(Get|List)/i.test(action));
    yield warn(
      `Anybody${Condition ? " who meets the condition" : ""} may ${reads ? "read" : "make changes"}, without a key.`,
    );
  }
  if (everybody && Effect === "Deny" && !Condition)
    yield warn("This denies all users, the bucket's owner too.");
  if (!Principal && Effect === "Allow" && actions.some((action) => /^(iam:)?\*$/i.test(action))) {
    yield warn("This can include managing users and their rights. For S3 alone, write s3:*.");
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
