// Policies to start from. Words in capitals stand for a name that is not given yet.

const READ = ["s3:GetBucketLocation", "s3:ListBucket", "s3:GetObject"];
const UPLOAD = ["s3:PutObject", "s3:AbortMultipartUpload", "s3:ListMultipartUploadParts"];
const WRITE = [...READ, ...UPLOAD, "s3:ListBucketMultipartUploads", "s3:DeleteObject"];
// biome-ignore lint/suspicious/noTemplateCurlyInString: a variable of the policy language
const USER_NAME = "${aws:username}";

/** Documents by title: for `bucket`, or without one for users and groups. `name` is of the user or bucket they are about. */
export function templates({
  bucket,
  s3Only,
  name,
}: {
  bucket?: string;
  s3Only?: boolean;
  name?: string;
}): Map<string, string> {
  const all = bucket
    ? forBucket(`arn:aws:s3:::${bucket}`, name || "NAME")
    : forUsers(`arn:aws:s3:::${name || "BUCKET"}`);
  if (!bucket && !s3Only) {
    const actions = [
      "iam:ListAccessKeys",
      "iam:CreateAccessKey",
      "iam:UpdateAccessKey",
      "iam:DeleteAccessKey",
    ];
    all["Manage one's own keys"] = [allow(actions, [`arn:aws:iam::*:user/${USER_NAME}`])];
  }
  return new Map(
    Object.entries(all).map(([title, Statement]) => [
      title,
      JSON.stringify({ Version: "2012-10-17", Statement }, null, 2),
    ]),
  );
}

function forUsers(bucket: string): Record<string, object[]> {
  return {
    "Read one bucket": [allow(READ, [bucket, `${bucket}/*`])],
    "Read and write one bucket": [allow(WRITE, [bucket, `${bucket}/*`])],
    "Only upload to one bucket": [allow(UPLOAD, [`${bucket}/*`])],
    "A folder for each user": [
      { ...allow(["s3:ListBucket"], [bucket]), Condition: { StringLike: { "s3:prefix": `${USER_NAME}/*` } } },
      allow(["s3:GetObject", ...UPLOAD, "s3:DeleteObject"], [`${bucket}/${USER_NAME}/*`]),
    ],
  };
}

function forBucket(bucket: string, userName: string): Record<string, object[]> {
  const whole = [bucket, `${bucket}/*`];
  const user = { AWS: `arn:aws:iam:::user/${userName}` };
  return {
    "Anybody may download": [allow(["s3:GetObject"], [`${bucket}/*`], "*")],
    "One user may read": [allow(READ, whole, user)],
    "One user may read and write": [allow(WRITE, whole, user)],
    "Only over TLS": [
      {
        Effect: "Deny",
        Principal: "*",
        Action: "s3:*",
        Resource: whole,
        Condition: { Bool: { "aws:SecureTransport": "false" } },
      },
    ],
  };
}

function allow(Action: string[], Resource: string[], Principal?: string | object): object {
  return { Effect: "Allow", Principal, Action, Resource };
}
