// Parses S3 and IAM XML. The page's Trusted Types policy rules out the browser's DOMParser.

import { parseXml as parseDocument, XmlElement, XmlProcessingInstruction, XmlText } from "@rgrove/parse-xml";

export type Xml = Pick<XmlElement, "name" | "children">;

/** Returns the root element. Throws if the document is not well-formed. */
export function parseXml(source: string): Xml {
  // Keys can contain characters that XML 1.0 forbids, such as &#x1;. Pass them through the parser as processing
  // instructions, which `textOf` decodes.
  const { root } = parseDocument(
    source.replace(
      /&#(x[\da-f]+|\d+);|[\ufffe\uffff]/gi,
      (found, code) => `<?character ${code ? Number(`0${code}`) : found.charCodeAt(0)}?>`,
    ),
  );
  if (!root) throw new Error("The response is not XML.");
  return root;
}

/** Returns the elements at a path relative to `parent`, such as "Users/member". */
export function children(parent: Xml | undefined, path: string): Xml[] {
  let found = parent ? [parent] : [];
  for (const name of path.split("/")) {
    found = found.flatMap((element) =>
      element.children.filter((node): node is XmlElement => node instanceof XmlElement && node.name === name),
    );
  }
  return found;
}

/** Returns the first element at a path. */
export function child(parent: Xml | undefined, path: string): Xml | undefined {
  return children(parent, path)[0];
}

/** Returns the text of the first element at a path, or "" if there is none. */
export function text(parent: Xml | undefined, path: string): string {
  const element = child(parent, path);
  return element ? textOf(element) : "";
}

/** Returns an element's own text, excluding that of its descendants. */
export function textOf(element: Xml): string {
  let value = "";
  for (const node of element.children) {
    if (node instanceof XmlText) value += node.text;
    if (node instanceof XmlProcessingInstruction) value += String.fromCodePoint(Number(node.content));
  }
  return value;
}

export function escapeXml(value: string): string {
  return value.replace(/[<>&"'\p{Cc}]/gu, (character) => `&#${character.charCodeAt(0)};`);
}
