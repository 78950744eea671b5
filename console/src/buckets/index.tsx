import { PageHeader } from "../ui";

export function BucketsPage() {
  return <PageHeader title="Buckets" />;
}

export function UploadTray() {
  return null;
}
