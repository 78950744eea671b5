// The store replaces a setting as a whole, so a form that began with an old one would undo what others did since.

/** Throws unless `stored`, read just now, is what the form began with. `what` is like "the policy". */
export function requireUnchanged<T>(what: string, began: T, stored: T): void {
  if (JSON.stringify(began) !== JSON.stringify(stored))
    throw new Error(`Somebody has changed ${what} meanwhile. Cancel, and look at it again.`);
}
