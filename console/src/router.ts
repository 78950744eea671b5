// Routes live in the URL's fragment: #/buckets/NAME?prefix=…

import { type Query, queryString } from "./api/http";
import { Observable, useObservable } from "./observable";

export interface Route {
  /** Decoded segments: ["buckets", "NAME"]. */
  path: string[];
  query: URLSearchParams;
}

const route = new Observable(parse(location.hash));
addEventListener("hashchange", () => route.set(parse(location.hash)));

export function useRoute(): Route {
  return useObservable(route);
}

/** The target of a link: `href(["buckets", name], { prefix })`. */
export function href(path: (string | number)[], query?: Query): string {
  return `#/${path.map(encodeURIComponent).join("/")}${queryString(query)}`;
}

/** Goes to what `href` gave; with `replace`, without a new entry in the history. */
export function navigate(target: string, { replace = false } = {}): void {
  if (replace) location.replace(target);
  else location.assign(target);
}

function parse(hash: string): Route {
  const [path = "", ...query] = hash.slice(1).split("?");
  return { path: path.split("/").filter(Boolean).map(decode), query: new URLSearchParams(query.join("?")) };
}

function decode(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    // A typed address may have a bare percent sign.
    return segment;
  }
}
