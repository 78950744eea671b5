// The routes #/vendors and #/vendors/ID.

import { useState } from "preact/hooks";
import { useRoute } from "../../router";
import { Button, Card, Checkbox, Loaded, Name, PageHeader, SearchField } from "../../ui";
import { useCluster } from "../load";
import { VendorTable } from "../VendorTable";
import { filterVendors } from "../vendor";
import { InviteDialog } from "./InviteDialog";
import { VendorPage } from "./VendorPage";

export function VendorsPage() {
  const id = useRoute().path[1];
  return id ? <VendorPage key={id} id={id} /> : <VendorList />;
}

function VendorList() {
  const cluster = useCluster();
  const [filter, setFilter] = useState("");
  const [withRemoved, setWithRemoved] = useState(false);
  const [inviting, setInviting] = useState(false);
  return (
    <>
      <PageHeader
        title="Vendors"
        description="Vendors are the storage nodes that provide capacity and store the data."
      >
        <Button kind="primary" icon="plus" disabled={!cluster.data} onClick={() => setInviting(true)}>
          Invite vendor
        </Button>
      </PageHeader>
      <Loaded resource={cluster}>
        {({ vendors, removed }) => (
          <Card>
            <div class="row spread">
              <SearchField label="Filter vendors" value={filter} onChange={setFilter} />
              {removed.length > 0 && (
                <Checkbox label="Show removed vendors" value={withRemoved} onChange={setWithRemoved} />
              )}
            </div>
            <VendorTable
              vendors={filterVendors(withRemoved ? [...vendors, ...removed] : vendors, filter)}
              more={[{ title: "Version", kind: "number", cell: (it) => <Name value={it.version || "–"} /> }]}
            />
            {inviting && <InviteDialog vendors={vendors} onClose={() => setInviting(false)} />}
          </Card>
        )}
      </Loaded>
    </>
  );
}
