// A lifecycle rule in words, and its prefix, which S3 has in three places.

import { formatBytes, plural } from "../../format";
import { Tree } from "../s3/document";

export const OLD_DAYS = "NoncurrentVersionExpiration/NoncurrentDays";
export const OLD_KEPT = "NoncurrentVersionExpiration/NewerNoncurrentVersions";
export const MARKERS = "Expiration/ExpiredObjectDeleteMarker";

export function prefixOf(rule: Tree): string {
  return conditions(rule).get("Prefix");
}

export function setPrefix(rule: Tree, prefix: string): void {
  const filter = rule.find("Filter");
  if (!filter) {
    // The older form needs the element even if it is empty.
    rule.replace("Prefix", [new Tree("Prefix", [], prefix)]);
    return;
  }
  conditions(rule).set("Prefix", prefix);
  const all = conditions(rule).children;
  filter.children = all.length > 1 ? [new Tree("And", all)] : all;
}

/** Whether the rule deletes data as soon as it is saved. */
export function deletes(rule: Tree): boolean {
  const paths = ["Expiration/Days", "Expiration/Date", OLD_DAYS, OLD_KEPT];
  return rule.get("Status") === "Enabled" && paths.some((path) => rule.get(path));
}

export function describeFilter(rule: Tree): string[] {
  const lines = (rule.find("Filter") ? conditions(rule).children : rule.all("Prefix")).flatMap((it) => {
    switch (it.name) {
      case "Prefix":
        return it.text ? `Keys that begin with “${it.text}”` : [];
      case "Tag":
        return `Tagged ${it.get("Key")}=${it.get("Value")}`;
      case "ObjectSizeGreaterThan":
        return `Larger than ${formatBytes(it.text)}`;
      case "ObjectSizeLessThan":
        return `Smaller than ${formatBytes(it.text)}`;
      default:
        return String(it);
    }
  });
  return lines.length ? lines : ["All objects"];
}

export function describeActions(rule: Tree): string[] {
  return rule.children.flatMap((it) => {
    switch (it.name) {
      case "Transition":
        return `Move to ${it.get("StorageClass")}${when(it)}`;
      case "NoncurrentVersionTransition":
        return `Move old versions to ${it.get("StorageClass")}${when(it)}`;
      case "Expiration":
        if (when(it)) return `Delete${when(it)}`;
        return rule.get(MARKERS) === "true" ? "Remove delete markers that hide nothing" : [];
      case "NoncurrentVersionExpiration":
        return `Delete old versions${when(it)}`;
      case "AbortIncompleteMultipartUpload":
        return `Abort unfinished uploads${when(it)}`;
      default:
        return ["ID", "Status", "Filter", "Prefix"].includes(it.name) ? [] : String(it);
    }
  });
}

function conditions(rule: Tree): Tree {
  return rule.find("Filter/And") ?? rule.find("Filter") ?? rule;
}

function when(action: Tree): string {
  const days = action.get("Days") || action.get("NoncurrentDays") || action.get("DaysAfterInitiation");
  const [date, kept] = [action.get("Date"), action.get("NewerNoncurrentVersions")];
  return [
    days && ` after ${plural(Number(days), "day")}`,
    date && ` from ${date.slice(0, 10)} on`,
    kept && `, except the newest ${kept}`,
  ].join("");
}
