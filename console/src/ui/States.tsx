// Loading, empty, error and access-denied states.

import type { ComponentChildren } from "preact";
import { ApiError } from "../api/http";
import { messageOf } from "../format";
import type { Resource } from "../hooks";
import { Button } from "./Button";
import { Icon, type IconName } from "./Icon";
import type { Tone } from "./Page";

const ICONS: Record<Tone, IconName> = {
  neutral: "info",
  info: "info",
  good: "check",
  warn: "warning",
  bad: "warning",
};

/**
 * Renders the data from `useLoad`, or its loading or error state. If a refresh fails, the stale data remains below
 * the error.
 */
export function Loaded<T>({
  resource,
  children,
}: {
  resource: Resource<T>;
  children: (data: T) => ComponentChildren;
}) {
  const { data, error, reload } = resource;
  if (error instanceof ApiError && error.status === 403) {
    const action = /to perform: (\S+)/.exec(error.message)?.[1];
    return (
      <Empty icon="lock" title="Access denied">
        {action ? `You need the ${action} permission.` : messageOf(error)} Ask your administrator for access.
      </Empty>
    );
  }
  return (
    <>
      <ErrorNotice error={error} retry={reload} />
      {data !== undefined ? children(data) : !error && <Loading />}
    </>
  );
}

export function Loading() {
  return (
    <div class="loading" role="status">
      <span class="spinner" />
      Loading…
    </div>
  );
}

export function Empty(props: {
  icon?: IconName;
  title: string;
  action?: ComponentChildren;
  children?: ComponentChildren;
}) {
  return (
    <div class="empty">
      {props.icon && <Icon name={props.icon} />}
      <strong>{props.title}</strong>
      {props.children && <p>{props.children}</p>}
      {props.action}
    </div>
  );
}

export function Notice({
  tone = "info",
  action,
  children,
}: {
  tone?: Tone;
  action?: ComponentChildren;
  children: ComponentChildren;
}) {
  return (
    <div class={`notice tone-${tone}`} role={tone === "bad" ? "alert" : undefined}>
      <Icon name={ICONS[tone]} />
      <div>{children}</div>
      {action}
    </div>
  );
}

/** Renders nothing if there is no error. */
export function ErrorNotice({ error, retry }: { error: unknown; retry?: () => void }) {
  if (!error) return null;
  return (
    <Notice
      tone="bad"
      action={
        retry && (
          <Button small onClick={retry}>
            Try again
          </Button>
        )
      }
    >
      {messageOf(error)}
    </Notice>
  );
}
