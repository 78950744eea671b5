// Lists an import's problems, differences and warnings with their reasons, one server page at a time.

import { useEffect } from "preact/hooks";
import { admin } from "../api/client";
import type { Import, ImportPass, ImportProblem } from "../api-types";
import { KeyPart, Pager, usePaging } from "../buckets/Navigation";
import { capitalize, formatCount } from "../format";
import { useLoad } from "../hooks";
import { Card, type Column, Loaded, Name, Table } from "../ui";

const COLUMNS: Column<ImportProblem>[] = [
  {
    title: "Name and reason",
    cell: ({ bucket, key, version_id, reason }) => (
      <>
        <strong>
          <KeyPart value={key ? `${bucket}/${key}` : bucket} />
        </strong>
        {version_id && version_id !== "null" && (
          <p class="hint">
            Version <Name value={version_id} />
          </p>
        )}
        <p>
          <Name value={capitalize(reason)} />
        </p>
      </>
    ),
  },
];

export function Reports({ job: { name, pass, last_copy, last_check, warnings } }: { job: Import }) {
  const report = (title: string, description: string, of: ImportPass | null) =>
    of &&
    of.problems > 0 && (
      <Report name={name} title={title} description={description} count={of.problems} pass={of.number} />
    );
  return (
    <>
      {report("Problems", "These could not be imported.", last_copy ?? pass)}
      {last_check?.number !== last_copy?.number &&
        report(
          "Differences",
          `The ${last_check?.kind === "final" ? "final pass" : "last verification"} found that these differ from the source.`,
          last_check,
        )}
      {warnings > 0 && (
        <Report
          name={name}
          title="Warnings"
          description="These versions were imported with a warning."
          count={warnings}
        />
      )}
    </>
  );
}

interface Props {
  name: string;
  title: string;
  description: string;
  count: number;
  /** Omitted for the warnings, which belong to no pass. */
  pass?: number;
}

function Report({ name, title, description, count, pass }: Props) {
  const paging = usePaging();
  const page = useLoad(
    (signal) =>
      admin("GET", `imports/${encodeURIComponent(name)}/problems`, {
        query: { ...paging.from, ...(pass ? { pass } : { warnings: true }) },
        signal,
      }),
    [paging.from],
  );
  // A cursor is valid only for its own pass, so only the first page follows new passes.
  useEffect(() => {
    if (!paging.from) page.reload();
  }, [pass, count]);
  const after = page.data?.next;
  return (
    <Card
      title={`${title} (${formatCount(count)})`}
      description={description}
      actions={<Pager paging={paging} page={{ next: after ? { after } : undefined }} />}
    >
      {pass && paging.from && (
        <p class="hint">A new pass replaces this list. Pause a running import to read all pages.</p>
      )}
      <Loaded resource={page}>
        {({ problems }) => (
          <Table
            label={title}
            columns={COLUMNS}
            rows={problems}
            rowKey={(it) => problems.indexOf(it)}
            pageSize={problems.length}
            empty={<p class="muted">No more entries.</p>}
          />
        )}
      </Loaded>
    </Card>
  );
}
