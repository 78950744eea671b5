import { PageHeader } from "../ui";

export function OverviewPage() {
  return <PageHeader title="Overview" />;
}

export function MapPage() {
  return <PageHeader title="Map" />;
}

export function VendorsPage() {
  return <PageHeader title="Vendors" />;
}
