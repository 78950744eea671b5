// What the lists of users, groups, policies and accounts have in common.

import { useState } from "preact/hooks";
import { useSession } from "../api/session";
import type { Resource } from "../hooks";
import { Button, Card, type Column, Empty, Loaded, PageHeader, SearchField, Table, Tabs } from "../ui";
import { listHref } from "./links";

const LISTS = {
  users: { title: "Users", one: "user", about: "Give each person and program a user with keys of its own." },
  groups: { title: "Groups", one: "group", about: "A group gives its policies to all of its members." },
  policies: {
    title: "Policies",
    one: "policy",
    about: "Write a policy once, and attach it to users and groups.",
  },
  accounts: {
    title: "Accounts",
    one: "account",
    about: "An account owns its buckets and manages its own users. All accounts share the store's room.",
  },
};

interface Props<T> {
  list: keyof typeof LISTS;
  resource: Resource<T[]>;
  columns: Column<T>[];
  /** The text that the filter searches; no two rows have the same. */
  words: (row: T) => string;
  onCreate: () => void;
}

export function ListPage<T>({ list, resource, columns, words, onCreate }: Props<T>) {
  const { root } = useSession();
  const [filter, setFilter] = useState("");
  const { title, one, about } = LISTS[list];
  const tabs = Object.entries(LISTS)
    .filter(([name]) => root || name !== "accounts")
    .map(([name, tab]) => ({ label: tab.title, href: listHref(name), current: name === list }));
  const matches = (row: T) => words(row).toLowerCase().includes(filter.trim().toLowerCase());
  return (
    <>
      <PageHeader title="Access" description="Who may use the store, and for what.">
        {resource.data && (
          <Button kind="primary" icon="plus" onClick={onCreate}>
            Create {one}
          </Button>
        )}
      </PageHeader>
      <Tabs label="Access" tabs={tabs} />
      <Card
        title={title}
        description={about}
        actions={
          !!resource.data?.length && (
            <SearchField label={`Filter ${list}`} value={filter} onChange={setFilter} />
          )
        }
      >
        <Loaded resource={resource}>
          {(rows) => (
            <Table
              key={filter}
              label={title}
              columns={columns}
              rows={rows.filter(matches)}
              rowKey={words}
              empty={
                rows.length ? (
                  <Empty icon="search" title={`No ${one} matches the filter`} />
                ) : (
                  <Empty icon="user" title={`No ${list} yet`} />
                )
              }
            />
          )}
        </Loaded>
      </Card>
    </>
  );
}
