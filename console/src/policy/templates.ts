// Policy templates. Upper-case words are placeholders for names that the user has not entered yet.

const READ = ["s3:GetBucketLocation", "s3:ListBucket", "s3:GetObject"];
const UPLOAD = ["s3:PutObject", "s3:AbortMultipartUpload", "s3:ListMultipartUploadParts"];
const WRITE = [...READ, ...UPLOAD, "s3:ListBucketMultipartUploads", "s3:DeleteObject"];
// biome-ignore lint/suspicious/noTemplateCurlyInString: a variable of the policy language
const USER_NAME = "${aws:username}";

/**
 * Returns templates by title: bucket policies if `bucket` is set, and otherwise user and group policies. `name` is
 * the user or bucket that they refer to.
 */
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
    all["Manage own access keys"] = [allow(actions, [`arn:aws:iam::*:user/${USER_NAME}`])];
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
    "Upload only to one bucket": [allow(UPLOAD, [`${bucket}/*`])],
    "Home folder for each user": [
      { ...allow(["s3:ListBucket"], [bucket]), Condition: { StringLike: { "s3:prefix": `${USER_NAME}/*` } } },
      allow(["s3:GetObject", ...UPLOAD, "s3:DeleteObject"], [`${bucket}/${USER_NAME}/*`]),
    ],
  };
}

function forBucket(bucket: string, userName: string): Record<string, object[]> {
  const whole = [bucket, `${bucket}/*`];
  const user = { AWS: `arn:aws:iam:::user/${userName}` };
  return {
    "Public read access": [allow(["s3:GetObject"], [`${bucket}/*`], "*")],
    "Read access for one user": [allow(READ, whole, user)],
    "Read and write access for one user": [allow(WRITE, whole, user)],
    "Require TLS": [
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
