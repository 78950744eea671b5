// A folder of a bucket, with its search and the ways to add to it.

import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { s3 } from "../../api/client";
import { navigate } from "../../router";
import { Button, Card, Checkbox, FormDialog, SearchField, TextField } from "../../ui";
import { Breadcrumbs, BucketHeader } from "../Navigation";
import { folderHref } from "../paths";
import { unless } from "../s3/errors";
import { UploadControls } from "../upload/UploadControls";
import { Listing, type View } from "./Listing";

const TYPING_PAUSE_MS = 200;

export function FolderPage({ view }: { view: View }) {
  const { bucket, folder, search, deleted } = view;
  const [creating, setCreating] = useState(false);
  const show = (change: Partial<View>) =>
    navigate(folderHref(bucket, folder, { ...view, ...change }), { replace: true });
  return (
    <>
      <BucketHeader bucket={bucket} tab="objects">
        <Button onClick={() => setCreating(true)}>Create folder</Button>
        <UploadControls bucket={bucket} folder={folder} />
      </BucketHeader>
      <Card>
        <div class="row bucket-tools">
          <Breadcrumbs bucket={bucket} folder={folder} deleted={deleted} />
          <Search value={search} onChange={(search) => show({ search })} />
          <Checkbox label="Show deleted" value={deleted} onChange={(deleted) => show({ deleted })} />
        </div>
        <Listing key={`${deleted}/${search}`} view={view} />
      </Card>
      {creating && <NewFolder view={view} onClose={() => setCreating(false)} />}
    </>
  );
}

/** Tells of what was typed once the typing pauses. */
function Search({ value, onChange }: { value: string; onChange: (value: string) => void }) {
  const [typed, setTyped] = useState<string>();
  const tell = useRef(onChange);
  tell.current = onChange;
  useLayoutEffect(() => {
    if (typed === value) setTyped(undefined);
    if (typed === value || typed === undefined) return;
    const timer = setTimeout(() => tell.current(typed), TYPING_PAUSE_MS);
    return () => clearTimeout(timer);
  }, [typed, value]);
  return <SearchField label="Name begins with" value={typed ?? value} onChange={setTyped} />;
}

function NewFolder({ view: { bucket, folder }, onClose }: { view: View; onClose: () => void }) {
  const [typed, setTyped] = useState("");
  const name = typed.trim().replace(/^\/+|\/+$/g, "");
  const create = async () => {
    const key = `${folder}${name}/`;
    await unless([412], s3("PUT", { bucket, key }, { headers: { "if-none-match": "*" } }));
    navigate(folderHref(bucket, key));
  };
  return (
    <FormDialog title="Create a folder" action="Create" disabled={!name} onSubmit={create} onClose={onClose}>
      <TextField label="Name" value={typed} onChange={setTyped} />
    </FormDialog>
  );
}
