// Routes are stored in the URL fragment, as in #/buckets/NAME?prefix=…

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

/** Builds a link target, as in `href(["buckets", name], { prefix })`. */
export function href(path: (string | number)[], query?: Query): string {
  return `#/${path.map(encodeURIComponent).join("/")}${queryString(query)}`;
}

/** Navigates to a target from `href`. With `replace`, it adds no history entry. */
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
    // A manually entered URL can contain an unescaped percent sign.
    return segment;
  }
}
