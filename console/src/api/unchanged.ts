// The server replaces a setting as a whole, so saving a stale form would overwrite concurrent changes.

/**
 * Throws if the freshly read `stored` differs from the form's `original` value. `label` is a phrase such as "the
 * policy".
 */
export function requireUnchanged<T>(label: string, original: T, stored: T): void {
  if (JSON.stringify(original) !== JSON.stringify(stored))
    throw new Error(
      `Another user has changed ${label} since you opened this form. Cancel and review the current values.`,
    );
}
