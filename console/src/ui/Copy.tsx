// Clipboard support that also works over plain HTTP.

import { useEffect, useState } from "preact/hooks";
import { Button } from "./Button";

const FEEDBACK_MS = 2500;

/** `label` is a phrase such as "Copy secret key". */
export function CopyButton({ text, label = "Copy" }: { text: string; label?: string }) {
  const [copied, setCopied] = useState<boolean>();
  useEffect(() => {
    if (!copied) return;
    const timer = setTimeout(() => setCopied(undefined), FEEDBACK_MS);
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

/** Shows a command, link or key in a box with a copy button. */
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
  // Outside a secure context, only a selection can be copied. If a modal dialog is open, the selection must be
  // inside it.
  const focused = document.activeElement;
  const area = Object.assign(document.createElement("textarea"), { value: text, className: "sr-only" });
  ([...document.querySelectorAll("dialog[open]")].at(-1) ?? document.body).append(area);
  area.select();
  const done = document.execCommand("copy");
  area.remove();
  if (focused instanceof HTMLElement) focused.focus();
  if (!done) throw new Error("The browser blocked access to the clipboard.");
}
