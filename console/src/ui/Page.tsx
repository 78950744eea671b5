// Page building blocks.

import type { ComponentChildren } from "preact";
import { useEffect } from "preact/hooks";
import { Icon } from "./Icon";
import { Name, visibleName } from "./Name";

export type Tone = "neutral" | "good" | "warn" | "bad" | "info";

/** Renders the page's h1 and sets the document title. `children` are the page's actions. */
export function PageHeader(props: {
  title: string;
  /** Shown next to the title. */
  badge?: ComponentChildren;
  description?: ComponentChildren;
  back?: { href: string; label: string };
  children?: ComponentChildren;
}) {
  useEffect(() => {
    document.title = `${visibleName(props.title)} · Ullage`;
  }, [props.title]);
  return (
    <header class="page-header">
      <div>
        {props.back && (
          <a class="back" href={props.back.href}>
            <Icon name="left" />
            {props.back.label}
          </a>
        )}
        <div class="row">
          <h1>
            <Name value={props.title} />
          </h1>
          {props.badge}
        </div>
        {props.description && <p class="muted">{props.description}</p>}
      </div>
      {props.children && <div class="row">{props.children}</div>}
    </header>
  );
}

/** A Table that is a direct child spans the card's full width. */
export function Card(props: {
  title?: ComponentChildren;
  description?: ComponentChildren;
  actions?: ComponentChildren;
  children?: ComponentChildren;
}) {
  return (
    <section class="card">
      {(props.title || props.actions) && (
        <header>
          <div>
            {props.title && <h2>{props.title}</h2>}
            {props.description && <p class="muted">{props.description}</p>}
          </div>
          {props.actions && <div class="row">{props.actions}</div>}
        </header>
      )}
      {props.children}
    </section>
  );
}

export function Badge({
  tone = "neutral",
  title,
  children,
}: {
  tone?: Tone;
  title?: string;
  children: ComponentChildren;
}) {
  return (
    <span class={`badge tone-${tone}`} title={title}>
      {children}
    </span>
  );
}

/**
 * A stacked bar of `parts` out of `max`. `label` is its text alternative. Colours are CSS values such as
 * "var(--used)".
 */
export function Meter({
  label,
  max,
  parts,
}: {
  label: string;
  max: number;
  parts: { value: number; color?: string }[];
}) {
  return (
    <div class="meter" role="img" aria-label={label} title={label}>
      {parts.map(
        ({ value, color }, index) =>
          value > 0 && (
            <span
              key={index}
              style={{ width: `${(100 * value) / Math.max(max, value)}%`, background: color }}
            />
          ),
      )}
    </div>
  );
}

/** Tabs that are links, so each has its own URL. */
export function Tabs({
  label,
  tabs,
}: {
  label: string;
  tabs: { label: string; href: string; current: boolean }[];
}) {
  return (
    <nav class="tabs" aria-label={label}>
      {tabs.map((tab) => (
        <a key={tab.href} href={tab.href} aria-current={tab.current ? "page" : undefined}>
          {tab.label}
        </a>
      ))}
    </nav>
  );
}

/** Entries with an undefined value are omitted. */
export function KeyValueList({ items }: { items: Record<string, ComponentChildren> }) {
  return (
    <dl class="key-values">
      {Object.entries(items).map(
        ([label, value]) =>
          value !== undefined && (
            <div key={label}>
              <dt>{label}</dt>
              <dd>{value}</dd>
            </div>
          ),
      )}
    </dl>
  );
}
