// Brief notifications, which screen readers announce.

import type { ComponentChildren } from "preact";
import { messageOf } from "../format";
import { Observable, useObservable } from "../observable";
import { Button } from "./Button";
import { Notice } from "./States";

const DURATION_MS = 5000;
const TOASTS_MAX = 3;

const toasts = new Observable<{ id: number; tone: "good" | "bad"; message: ComponentChildren }[]>([]);
let lastId = 0;

/** Shows a success message for a few seconds. */
export function toast(message: ComponentChildren): void {
  const id = add("good", message);
  setTimeout(() => dismiss(id), DURATION_MS);
}

/** Shows an error until the user dismisses it. */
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
  toasts.set([...toasts.value, { id: ++lastId, tone, message }].slice(-TOASTS_MAX));
  return lastId;
}

function dismiss(id: number): void {
  toasts.set(toasts.value.filter((entry) => entry.id !== id));
}
