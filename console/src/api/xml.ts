// The XML of S3 and IAM. The browser's DOMParser is not used: the page's policy of trusted types forbids it.

import { parseXml as parseDocument, XmlElement, XmlProcessingInstruction, XmlText } from "@rgrove/parse-xml";

export type Xml = Pick<XmlElement, "name" | "children">;

/** The root element. Throws if the document is not well-formed. */
export function parseXml(source: string): Xml {
  // Keys may have characters that XML 1.0 forbids, like &#x1;. They pass the parser as instructions, which `textOf` reads.
  const { root } = parseDocument(
    source.replace(
      /&#(x[\da-f]+|\d+);|[\ufffe\uffff]/gi,
      (found, code) => `<?character ${code ? Number(`0${code}`) : found.charCodeAt(0)}?>`,
    ),
  );
  if (!root) throw new Error("The answer is not XML.");
  return root;
}

/** The elements at a path below `parent`, like "Users/member". */
export function children(parent: Xml | undefined, path: string): Xml[] {
  let found = parent ? [parent] : [];
  for (const name of path.split("/")) {
    found = found.flatMap((element) =>
      element.children.filter((node): node is XmlElement => node instanceof XmlElement && node.name === name),
    );
  }
  return found;
}

/** The first element at a path. */
export function child(parent: Xml | undefined, path: string): Xml | undefined {
  return children(parent, path)[0];
}

/** The text of the first element at a path; "" if there is none. */
export function text(parent: Xml | undefined, path: string): string {
  const element = child(parent, path);
  return element ? textOf(element) : "";
}

/** The text directly inside an element. */
export function textOf(element: Xml): string {
  let value = "";
  for (const node of element.children) {
    if (node instanceof XmlText) value += node.text;
    if (node instanceof XmlProcessingInstruction) value += String.fromCodePoint(Number(node.content));
  }
  return value;
}

/** Text as it must be written inside an element. */
export function escapeXml(value: string): string {
  return value.replace(/[<>&"'\p{Cc}]/gu, (character) => `&#${character.charCodeAt(0)};`);
}
