// Searches a folder by part of a name. S3 filters only by prefix, so the browser lists the keys and compares them.
// One run is bounded by the pages that it reads and the matches that it holds, and a later run can continue from it.

import type { Query } from "../../api/http.ts";
import type { Entry, Page } from "../s3/listing.ts";

/** S3's limit. A page can have fewer keys, or none, where most objects are deleted. */
export const PAGE_KEYS = 1000;
export const RUN_PAGES_MAX = 100;
export const MATCHES_MAX = 500;

export interface SearchProgress {
  matches: Entry[];
  /** The number of keys that all runs have compared. */
  scanned: number;
  /** Where the listing continues. */
  next?: Query;
  complete: boolean;
}

export const NOT_STARTED: SearchProgress = { matches: [], scanned: 0, complete: false };

/** Yields the progress after each page of `list`. If `from` holds the maximum of matches, the new ones replace them. */
export async function* search(
  { folder, text }: { folder: string; text: string },
  list: (from?: Query) => Promise<Page>,
  from: SearchProgress,
): AsyncGenerator<SearchProgress> {
  const wanted = fold(text);
  const matches = from.matches.length < MATCHES_MAX ? [...from.matches] : [];
  let { scanned, next, complete } = from;
  for (let pages = 0; !complete && matches.length < MATCHES_MAX && pages < RUN_PAGES_MAX; pages++) {
    const page = await list(next);
    next = page.next;
    for (const entry of page.entries) {
      if (matches.length === MATCHES_MAX) {
        next = { "start-after": matches.at(-1)?.key };
        break;
      }
      if (fold(entry.key.slice(folder.length)).includes(wanted)) matches.push(entry);
      scanned++;
    }
    complete = !next;
    yield { matches: [...matches], scanned, next, complete };
  }
}

/** Names that come from macOS often have their accents as separate characters. */
function fold(text: string): string {
  return text.toUpperCase().normalize();
}
