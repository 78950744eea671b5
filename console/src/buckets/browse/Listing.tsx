// What is in a folder, one page at a time: it costs the same with 100 keys as with millions.

import { useLayoutEffect, useState } from "preact/hooks";
import { formatBytes, formatCount, formatDate, plural } from "../../format";
import { useLoad } from "../../hooks";
import { Badge, Button, Empty, Icon, Loaded, visibleName } from "../../ui";
import { DeleteDialog } from "../DeleteDialog";
import { KeyPart, Pager, usePaging } from "../Navigation";
import { ShareDialog } from "../object/ShareDialog";
import { folderHref, objectHref } from "../paths";
import type { Target } from "../s3/deletion";
import { type Entry, listObjects, listWithDeleted } from "../s3/listing";
import { downloadUrl } from "../s3/objects";
import { storedAt } from "../upload/queue";

const PAGE_KEYS = 100;

export interface View {
  bucket: string;
  /** Empty, or with a slash at its end. */
  folder: string;
  /** What names must begin with. */
  search: string;
  deleted: boolean;
}

export function Listing({ view }: { view: View }) {
  const { bucket, folder, search, deleted } = view;
  const paging = usePaging({ inHistory: true });
  const scope = {
    bucket,
    prefix: folder + search,
    delimiter: "/",
    limit: PAGE_KEYS,
    from: paging.from,
  } as const;
  const page = useLoad((signal) => (deleted ? listWithDeleted : listObjects)(scope, signal), [scope]);
  useLayoutEffect(() => storedAt.subscribe(page.reload), [page.reload]);
  const [selected, select] = useState<string[]>([]);
  const [deleting, setDeleting] = useState<Target[]>();
  const [sharing, setSharing] = useState<string>();
  // An empty object with the folder's own key only keeps the folder there.
  const entries = page.data?.entries.filter((it) => it.key !== folder || it.bytes > 0) ?? [];
  const chosen = entries.filter((it) => selected.includes(it.key));
  const deletedSome = () => {
    select([]);
    page.reload();
  };
  return (
    <>
      <div class="row bucket-bar">
        <span class="muted" role="status">
          {chosen.length
            ? `${formatCount(chosen.length)} selected`
            : page.data && plural(entries.length, "item")}
          {page.data && (page.data.next || paging.from) && " on this page"}
        </span>
        <Button kind="quiet" small icon="refresh" label="Refresh" onClick={page.reload} />
        {chosen.length > 0 && (
          <Button
            small
            icon="trash"
            onClick={() => setDeleting(chosen.map(({ kind, key, bytes }) => ({ kind, key, bytes })))}
          >
            Delete
          </Button>
        )}
        <Pager paging={paging} page={page.data} />
      </div>
      <Loaded resource={page}>
        {() =>
          entries.length ? (
            <Entries
              view={view}
              entries={entries}
              chosen={chosen}
              onChoose={(now) => select(now.map((it) => it.key))}
              onShare={setSharing}
            />
          ) : (
            <Nothing view={view} first={!paging.from} />
          )
        }
      </Loaded>
      {deleting && (
        <DeleteDialog
          bucket={bucket}
          targets={deleting}
          onChanged={deletedSome}
          onClose={() => setDeleting(undefined)}
        />
      )}
      {sharing && <ShareDialog object={{ bucket, key: sharing }} onClose={() => setSharing(undefined)} />}
    </>
  );
}

function Nothing({ view, first }: { view: View; first: boolean }) {
  if (!first) return <Empty title="Nothing more follows" />;
  if (view.search)
    return (
      <Empty icon="search" title="No name here begins like that">
        Upper and lower case count.
      </Empty>
    );
  return (
    <Empty icon="upload" title={view.folder ? "This folder is empty" : "This bucket is empty"}>
      Drop files or folders here to upload them.
    </Empty>
  );
}

interface Props {
  view: View;
  entries: Entry[];
  chosen: Entry[];
  onChoose: (chosen: Entry[]) => void;
  onShare: (key: string) => void;
}

function Entries(props: Props) {
  const { entries, chosen, onChoose } = props;
  const all = chosen.length === entries.length;
  return (
    <div class="table-frame">
      <table class="table bucket-entries" aria-label="Objects">
        <thead>
          <tr>
            <td>
              <input
                type="checkbox"
                aria-label="Select all on this page"
                checked={all}
                indeterminate={!all && chosen.length > 0}
                onChange={() => onChoose(all ? [] : entries)}
              />
            </td>
            <th scope="col" class="bucket-name">
              Name
            </th>
            <th scope="col" class="number">
              Size
            </th>
            <th scope="col" class="bucket-wide">
              Modified
            </th>
            <th scope="col" class="bucket-wide">
              <span class="sr-only">Actions</span>
            </th>
          </tr>
        </thead>
        <tbody>
          {entries.map((entry) => (
            <Row key={entry.key} entry={entry} {...props} />
          ))}
        </tbody>
      </table>
    </div>
  );
}

function Row({
  entry,
  view: { bucket, folder, deleted },
  chosen,
  onChoose,
  onShare,
}: Props & { entry: Entry }) {
  const { kind, key } = entry;
  const name = key.slice(folder.length);
  const label = visibleName(name);
  const checked = chosen.includes(entry);
  return (
    <tr class={checked ? "bucket-chosen" : undefined}>
      <td>
        <input
          type="checkbox"
          aria-label={`Select ${label}`}
          checked={checked}
          onChange={() => onChoose(checked ? chosen.filter((it) => it !== entry) : [...chosen, entry])}
        />
      </td>
      <th scope="row" class="bucket-name">
        <a href={kind === "folder" ? folderHref(bucket, key, { deleted }) : objectHref(bucket, key)}>
          <Icon name={kind === "folder" ? "folder" : "file"} />
          <KeyPart value={name} />
        </a>
      </th>
      <td class="number">
        {kind === "object" && formatBytes(entry.bytes)}
        {kind === "marker" && <Badge tone="warn">Deleted</Badge>}
      </td>
      <td class="bucket-wide muted nowrap">{entry.modified && formatDate(entry.modified)}</td>
      <td class="bucket-wide actions">
        {kind === "object" && (
          <div>
            <a
              class="button quiet small icon-only"
              download
              href={downloadUrl({ bucket, key })}
              title="Download"
              aria-label={`Download ${label}`}
            >
              <Icon name="download" />
            </a>
            <Button kind="quiet" small icon="link" label={`Share ${label}`} onClick={() => onShare(key)} />
          </div>
        )}
      </td>
    </tr>
  );
}
