// Describes lifecycle rules for display, and accesses a rule's prefix, which S3 allows in three places.

import { formatBytes, plural } from "../../format";
import { XmlNode } from "../s3/document";

export const NONCURRENT_DAYS = "NoncurrentVersionExpiration/NoncurrentDays";
export const NONCURRENT_RETAINED = "NoncurrentVersionExpiration/NewerNoncurrentVersions";
export const EXPIRED_MARKERS = "Expiration/ExpiredObjectDeleteMarker";

export function prefixOf(rule: XmlNode): string {
  return conditions(rule).get("Prefix");
}

export function setPrefix(rule: XmlNode, prefix: string): void {
  const filter = rule.find("Filter");
  if (!filter) {
    // The legacy format requires the element even if it is empty.
    rule.replace("Prefix", [new XmlNode("Prefix", [], prefix)]);
    return;
  }
  conditions(rule).set("Prefix", prefix);
  const all = conditions(rule).children;
  filter.children = all.length > 1 ? [new XmlNode("And", all)] : all;
}

/** Returns whether the rule can delete data as soon as it is saved. */
export function deletesData(rule: XmlNode): boolean {
  const paths = ["Expiration/Days", "Expiration/Date", NONCURRENT_DAYS, NONCURRENT_RETAINED];
  return rule.get("Status") === "Enabled" && paths.some((path) => rule.get(path));
}

export function describeFilter(rule: XmlNode): string[] {
  const lines = (rule.find("Filter") ? conditions(rule).children : rule.all("Prefix")).flatMap((it) => {
    switch (it.name) {
      case "Prefix":
        return it.text ? `Prefix “${it.text}”` : [];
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

export function describeActions(rule: XmlNode): string[] {
  return rule.children.flatMap((it) => {
    switch (it.name) {
      case "Transition":
        return `Transition to ${it.get("StorageClass")}${describeTiming(it)}`;
      case "NoncurrentVersionTransition":
        return `Transition noncurrent versions to ${it.get("StorageClass")}${describeTiming(it)}`;
      case "Expiration":
        if (describeTiming(it)) return `Expire${describeTiming(it)}`;
        return rule.get(EXPIRED_MARKERS) === "true" ? "Remove expired delete markers" : [];
      case "NoncurrentVersionExpiration":
        return `Delete noncurrent versions${describeTiming(it)}`;
      case "AbortIncompleteMultipartUpload":
        return `Abort incomplete uploads${describeTiming(it)}`;
      default:
        return ["ID", "Status", "Filter", "Prefix"].includes(it.name) ? [] : String(it);
    }
  });
}

function conditions(rule: XmlNode): XmlNode {
  return rule.find("Filter/And") ?? rule.find("Filter") ?? rule;
}

function describeTiming(action: XmlNode): string {
  const days = action.get("Days") || action.get("NoncurrentDays") || action.get("DaysAfterInitiation");
  const [date, retained] = [action.get("Date"), action.get("NewerNoncurrentVersions")];
  return [
    days && ` after ${plural(Number(days), "day")}`,
    date && ` on ${date.slice(0, 10)}`,
    retained && `, except the newest ${retained}`,
  ].join("");
}
