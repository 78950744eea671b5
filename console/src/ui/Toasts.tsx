// Short messages about what was just done, which screen readers read out.

import type { ComponentChildren } from "preact";
import { messageOf } from "../format";
import { Observable, useObservable } from "../observable";
import { Button } from "./Button";
import { Notice } from "./States";

const SHOWN_MS = 5000;
const MOST_SHOWN = 3;

const toasts = new Observable<{ id: number; tone: "good" | "bad"; message: ComponentChildren }[]>([]);
let lastId = 0;

/** Tells of a success, for a few seconds. */
export function toast(message: ComponentChildren): void {
  const id = add("good", message);
  setTimeout(() => dismiss(id), SHOWN_MS);
}

/** Tells of a failure, until it is dismissed. */
export function toastError(error: unknown): void {
  add("bad", messageOf(error));
}

export function Toasts() {
  return (
    <div class="toasts" aria-live="polite">
      {useObservable(toasts).map(({ id, tone, message }) => (
        <Notice
          key={id}
          tone={tone}
          action={
            tone === "bad" && (
              <Button kind="quiet" small icon="close" label="Dismiss" onClick={() => dismiss(id)} />
            )
          }
        >
          {message}
        </Notice>
      ))}
    </div>
  );
}

function add(tone: "good" | "bad", message: ComponentChildren): number {
  toasts.set([...toasts.value, { id: ++lastId, tone, message }].slice(-MOST_SHOWN));
  return lastId;
}

function dismiss(id: number): void {
  toasts.set(toasts.value.filter((shown) => shown.id !== id));
}
