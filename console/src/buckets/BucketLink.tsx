import { PublicBadge } from "./PublicBadge";
import { folderHref } from "./paths";

/** Links to a bucket, and marks it if it is public. */
export function BucketLink({ bucket }: { bucket: string }) {
  return (
    <>
      <a class="name" href={folderHref(bucket)}>
        {bucket}
      </a>{" "}
      <PublicBadge bucket={bucket} />
    </>
  );
}
