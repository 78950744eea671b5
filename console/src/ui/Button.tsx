// To style a link as a button, use class="button".

import type { ButtonHTMLAttributes } from "preact";
import { Icon, type IconName } from "./Icon";

interface Props extends ButtonHTMLAttributes<HTMLButtonElement> {
  kind?: "primary" | "danger" | "quiet";
  small?: boolean;
  icon?: IconName;
  /** The accessible name and tooltip. Required for icon-only buttons. */
  label?: string;
  /** Shows a spinner and ignores clicks, but keeps the focus. */
  busy?: boolean;
}

export function Button({ kind, small, icon, label, busy, children, onClick, ...rest }: Props) {
  return (
    <button
      type="button"
      class={["button", kind, small && "small", !children && "icon-only"].filter(Boolean).join(" ")}
      aria-label={label}
      title={label}
      aria-disabled={busy || undefined}
      onClick={busy ? undefined : onClick}
      {...rest}
    >
      {busy ? <span class="spinner" /> : icon && <Icon name={icon} />}
      {children}
    </button>
  );
}
