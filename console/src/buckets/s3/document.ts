// Mutable XML documents for read-modify-write updates, which preserve elements that a form does not support.

import { s3 } from "../../api/client";
import { ApiError, type Query } from "../../api/http";
import { requireUnchanged } from "../../api/unchanged";
import { escapeXml, parseXml, textOf, type Xml } from "../../api/xml";
import { crc32 } from "./checksum";

/** An element that contains either text or child elements. Paths have the form "Filter/And/Prefix". */
export class XmlNode {
  readonly name: string;
  children: XmlNode[];
  text: string;

  constructor(name: string, children: XmlNode[] = [], text = "") {
    this.name = name;
    this.children = children;
    this.text = text;
  }

  static parse(source: string): XmlNode {
    const convert = (xml: Xml): XmlNode => {
      const children = xml.children.flatMap((node) => ("children" in node ? convert(node) : []));
      return new XmlNode(xml.name, children, children.length ? "" : textOf(xml));
    };
    return convert(parseXml(source));
  }

  /** Builds an element with the given text at each path. Empty values are omitted. */
  static of(name: string, texts: Record<string, string | undefined>): XmlNode {
    const tree = new XmlNode(name);
    for (const [path, text] of Object.entries(texts)) tree.set(path, text ?? "");
    return tree;
  }

  all(name: string): XmlNode[] {
    return this.children.filter((child) => child.name === name);
  }

  find(path: string): XmlNode | undefined {
    return path.split("/").reduce<XmlNode | undefined>((tree, name) => tree?.all(name)[0], this);
  }

  get(path: string): string {
    return this.find(path)?.text ?? "";
  }

  /** Setting empty text removes the element, and any ancestors that become empty. */
  set(path: string, text: string): void {
    if (this.get(path) === text) return;
    const [name = "", ...rest] = path.split("/");
    const child = this.find(name) ?? new XmlNode(name);
    if (rest.length) child.set(rest.join("/"), text);
    else child.text = text;
    if (!child.text && !child.children.length) this.children = this.children.filter((it) => it !== child);
    else if (!this.children.includes(child)) this.children.push(child);
  }

  /** Replaces all children called `name` with `children`. */
  replace(name: string, children: XmlNode[]): void {
    this.children = [...this.children.filter((child) => child.name !== name), ...children];
  }

  clone(): XmlNode {
    return new XmlNode(
      this.name,
      this.children.map((child) => child.clone()),
      this.text,
    );
  }

  toString(): string {
    return `<${this.name}>${escapeXml(this.text)}${this.children.join("")}</${this.name}>`;
  }
}

/** Returns request options with the document as the body and the checksum header that S3 requires. */
export async function withChecksum(
  document: XmlNode | string,
  headers: Record<string, string> = {},
): Promise<RequestInit> {
  const body = String(document);
  return { body, headers: { ...headers, "x-amz-checksum-crc32": await crc32(new Blob([body])) } };
}

/** Fetches a bucket setting, such as `{ bucket, cors: "" }`. Returns undefined if it is not set. */
export async function getSetting(query: Query, signal?: AbortSignal): Promise<Response | undefined> {
  try {
    return await s3("GET", query, { signal });
  } catch (error) {
    // Check the error code, not the status. Mistaking a proxy's 404 for an unset setting would overwrite it on
    // save.
    const unset = /^(NoSuch\w+Configuration|NoSuchBucketPolicy|NoSuchTagSet|\w+ConfigurationNotFoundError)$/;
    if (error instanceof ApiError && unset.test(error.code)) return undefined;
    throw error;
  }
}

/** Returns a setting of a bucket or an object, or null if it is not set. */
export async function readDocument(query: Query, signal?: AbortSignal): Promise<XmlNode | null> {
  const response = await getSetting(query, signal);
  return response ? XmlNode.parse(await response.text()) : null;
}

/** Stores `after`, or deletes the setting if it is null. Throws if the stored setting no longer equals `before`. */
export async function replaceDocument(
  label: string,
  query: Query,
  {
    before,
    after,
    headers,
  }: { before: XmlNode | null; after: XmlNode | null; headers?: Record<string, string> },
): Promise<void> {
  requireUnchanged(label, before, await readDocument(query));
  await (after ? s3("PUT", query, await withChecksum(after, headers)) : s3("DELETE", query));
}
