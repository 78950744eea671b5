// Copying to the clipboard, over plain HTTP too.

import { useEffect, useState } from "preact/hooks";
import { Button } from "./Button";

const OUTCOME_SHOWN_MS = 2500;

/** `label` is like "Copy secret key". */
export function CopyButton({ text, label = "Copy" }: { text: string; label?: string }) {
  const [copied, setCopied] = useState<boolean>();
  useEffect(() => {
    if (!copied) return;
    const timer = setTimeout(() => setCopied(undefined), OUTCOME_SHOWN_MS);
    return () => clearTimeout(timer);
  }, [copied]);
  return (
    <span class="copy">
      <Button
        kind="quiet"
        small
        icon={copied ? "check" : "copy"}
        label={label}
        onClick={() =>
          copy(text).then(
            () => setCopied(true),
            () => setCopied(false),
          )
        }
      />
      <span aria-live="polite" class={copied === false ? "small" : "sr-only"}>
        {copied !== undefined && (copied ? "Copied" : "Select the text and copy it")}
      </span>
    </span>
  );
}

/** A command, link or key in a box, with a button that copies it. */
export function CopyBlock({ text, label }: { text: string; label?: string }) {
  return (
    <div class="copy-block">
      <code>{text}</code>
      <CopyButton text={text} label={label} />
    </div>
  );
}

async function copy(text: string): Promise<void> {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  // Outside secure contexts only a selection can be copied, and only one inside the open dialog.
  const focused = document.activeElement;
  const area = Object.assign(document.createElement("textarea"), { value: text, className: "sr-only" });
  ([...document.querySelectorAll("dialog[open]")].at(-1) ?? document.body).append(area);
  area.select();
  const done = document.execCommand("copy");
  area.remove();
  if (focused instanceof HTMLElement) focused.focus();
  if (!done) throw new Error("The browser refused to copy.");
}
