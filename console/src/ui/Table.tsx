// A paginated table. On narrow screens, each row becomes a block of labelled lines.

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { formatCount } from "../format";
import { Button } from "./Button";

export interface Column<T> {
  title: string;
  cell: (row: T) => ComponentChildren;
  /** Both kinds are right-aligned. The title of an "actions" column is visible only to screen readers. */
  kind?: "number" | "actions";
}

interface Props<T> {
  label: string;
  columns: Column<T>[];
  rows: T[];
  rowKey: (row: T) => string | number;
  /** Shown instead of the table if there are no rows. */
  empty?: ComponentChildren;
  pageSize?: number;
}

export function Table<T>({ label, columns, rows, rowKey, empty, pageSize = 50 }: Props<T>) {
  const [requestedPage, setPage] = useState(0);
  if (!rows.length && empty) return <>{empty}</>;
  const last = Math.max(0, Math.ceil(rows.length / pageSize) - 1);
  const page = Math.min(requestedPage, last);
  const first = page * pageSize;
  const visible = rows.slice(first, first + pageSize);
  return (
    <div class="table-frame">
      <table class="table stacking" aria-label={label}>
        <thead>
          <tr>
            {columns.map(({ title, kind }) => (
              <th key={title} scope="col" class={kind}>
                {kind === "actions" ? <span class="sr-only">{title}</span> : title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {visible.map((row) => (
            <tr key={rowKey(row)}>
              {columns.map(({ title, kind, cell }) => (
                <td key={title} class={kind} data-title={title}>
                  <div>{cell(row)}</div>
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {last > 0 && (
        <div class="pager">
          <span aria-live="polite">
            {formatCount(first + 1)}–{formatCount(first + visible.length)} of {formatCount(rows.length)}
          </span>
          <Button
            small
            icon="left"
            label="Previous page"
            disabled={page === 0}
            onClick={() => setPage(page - 1)}
          />
          <Button
            small
            icon="right"
            label="Next page"
            disabled={page === last}
            onClick={() => setPage(page + 1)}
          />
        </div>
      )}
    </div>
  );
}
