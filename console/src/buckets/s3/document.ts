// XML documents that are read, changed in places and written back, so that what a form does not know stays in them.

import { s3 } from "../../api/client";
import { ApiError, type Query } from "../../api/http";
import { escapeXml, parseXml, textOf, type Xml } from "../../api/xml";
import { crc32 } from "./checksum";

/** An element with text or with other elements. Paths are like "Filter/And/Prefix". */
export class Tree {
  constructor(
    readonly name: string,
    public children: Tree[] = [],
    public text = "",
  ) {}

  static parse(source: string): Tree {
    const convert = (xml: Xml): Tree => {
      const children = xml.children.flatMap((node) => ("children" in node ? convert(node) : []));
      return new Tree(xml.name, children, children.length ? "" : textOf(xml));
    };
    return convert(parseXml(source));
  }

  /** An element with a text at each path; empty ones are left out. */
  static of(name: string, texts: Record<string, string | undefined>): Tree {
    const tree = new Tree(name);
    for (const [path, text] of Object.entries(texts)) tree.set(path, text ?? "");
    return tree;
  }

  all(name: string): Tree[] {
    return this.children.filter((child) => child.name === name);
  }

  find(path: string): Tree | undefined {
    return path.split("/").reduce<Tree | undefined>((tree, name) => tree?.all(name)[0], this);
  }

  get(path: string): string {
    return this.find(path)?.text ?? "";
  }

  /** An empty text removes the element, and those above it that it leaves empty. */
  set(path: string, text: string): void {
    if (this.get(path) === text) return;
    const [name = "", ...below] = path.split("/");
    const child = this.find(name) ?? new Tree(name);
    if (below.length) child.set(below.join("/"), text);
    else child.text = text;
    if (!child.text && !child.children.length) this.children = this.children.filter((it) => it !== child);
    else if (!this.children.includes(child)) this.children.push(child);
  }

  /** Puts `children` in the place of all of that name. */
  replace(name: string, children: Tree[]): void {
    this.children = [...this.children.filter((child) => child.name !== name), ...children];
  }

  clone(): Tree {
    return new Tree(
      this.name,
      this.children.map((child) => child.clone()),
      this.text,
    );
  }

  toString(): string {
    return `<${this.name}>${escapeXml(this.text)}${this.children.join("")}</${this.name}>`;
  }
}

/** Of a request whose body is a document, with the checksum that S3 wants of it. */
export async function withChecksum(
  document: Tree | string,
  headers: Record<string, string> = {},
): Promise<RequestInit> {
  const body = String(document);
  return { body, headers: { ...headers, "x-amz-checksum-crc32": await crc32(new Blob([body])) } };
}

/** Asks for a setting of a bucket, like `{ bucket, cors: "" }`; undefined if it is not set. */
export async function getSetting(query: Query, signal?: AbortSignal): Promise<Response | undefined> {
  try {
    return await s3("GET", query, { signal });
  } catch (error) {
    // A proxy's 404 does not say that there is no such setting: saving would then overwrite it.
    const unset = /^(NoSuch\w+Configuration|NoSuchBucketPolicy|\w+ConfigurationNotFoundError)$/;
    if (error instanceof ApiError && unset.test(error.code)) return undefined;
    throw error;
  }
}
