// Modal dialogs. A dialog is open while it is rendered: `{open && <Dialog onClose={…} />}`.

import type { ComponentChildren } from "preact";
import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { sessionState } from "../api/session";
import { useAction } from "../hooks";
import { useObservable } from "../observable";
import { Button } from "./Button";
import { TextField } from "./Fields";
import { ErrorNotice } from "./States";

interface Props {
  title: ComponentChildren;
  onClose: () => void;
  wide?: boolean;
  children?: ComponentChildren;
}

/** The user cannot close the dialog while it is `locked`. Put buttons in a `<footer>` as the last child. */
export function Dialog({ title, onClose, wide, locked, children }: Props & { locked?: boolean }) {
  const ref = useRef<HTMLDialogElement>(null);
  const id = useId();
  // The dialog closes while the sign-in page is shown, but retains its input.
  const active = useObservable(sessionState).phase === "active";
  useLayoutEffect(() => {
    const dialog = ref.current;
    if (!active || !dialog) return;
    dialog.showModal();
    dialog.querySelector<HTMLElement>(":is(input, select, textarea):enabled")?.focus();
    return () => {
      dialog.close();
      keepFocusInPage();
    };
  }, [active]);
  const cancel = (event: Event) => {
    if (event.target !== ref.current) return;
    event.preventDefault();
    if (!locked) onClose();
  };
  // On a second Escape, browsers close the dialog without a cancellable event.
  const closed = () => {
    if (!active || !ref.current || ref.current.open) return;
    if (locked) ref.current.showModal();
    else onClose();
  };
  return (
    <dialog
      ref={ref}
      class={wide ? "dialog wide" : "dialog"}
      aria-labelledby={id}
      onClose={closed}
      onCancel={cancel}
    >
      <div class="dialog-title">
        <h2 id={id}>{title}</h2>
        {!locked && <Button kind="quiet" icon="close" label="Close" onClick={onClose} />}
      </div>
      <div class="stack">{children}</div>
    </dialog>
  );
}

/**
 * The focus returns to the button that opened the dialog. If that button is then removed, this moves the focus to
 * the page.
 */
function keepFocusInPage(): void {
  const opener = document.activeElement;
  const observer = new MutationObserver(() => {
    if (document.activeElement === document.body)
      document.querySelector("main")?.focus({ preventScroll: true });
    else if (document.activeElement === opener) return;
    observer.disconnect();
  });
  observer.observe(document.body, { childList: true, subtree: true });
}

interface FormProps extends Props {
  /** The label of the submit button, which should be a verb. */
  action: string;
  /** The dialog closes when this succeeds, and shows the error if it throws. */
  onSubmit: () => unknown;
  danger?: boolean;
  disabled?: boolean;
}

export function FormDialog({ action, onSubmit, danger, disabled, children, ...dialog }: FormProps) {
  const { busy, error, run } = useAction();
  const submit = (event: Event) => {
    event.preventDefault();
    event.stopPropagation();
    run(async () => {
      await onSubmit();
      dialog.onClose();
    });
  };
  return (
    <Dialog {...dialog} locked={busy}>
      <form class="stack" onSubmit={submit}>
        {children}
        <ErrorNotice error={error} />
        <footer>
          <Button onClick={dialog.onClose} disabled={busy}>
            Cancel
          </Button>
          <Button type="submit" kind={danger ? "danger" : "primary"} busy={busy} disabled={disabled}>
            {action}
          </Button>
        </footer>
      </form>
    </Dialog>
  );
}

/** Confirms a destructive action. If `confirmText` is set, the user must type it first. */
export function Confirm({ confirmText, children, disabled, ...form }: FormProps & { confirmText?: string }) {
  const [text, setText] = useState("");
  return (
    <FormDialog
      danger
      {...form}
      disabled={disabled || (confirmText !== undefined && text.trim() !== confirmText.trim())}
    >
      {children}
      {confirmText !== undefined && (
        <TextField label={`Type “${confirmText}” to confirm`} value={text} onChange={setText} />
      )}
    </FormDialog>
  );
}
