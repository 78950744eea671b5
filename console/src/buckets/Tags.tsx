// Shows and edits the tags of a bucket or an object.

import { useState } from "preact/hooks";
import { Button, FormDialog, Name, TextField } from "../ui";
import { XmlNode } from "./s3/document";
import type { DocumentEditorProps, DocumentKind } from "./settings/DocumentCard";

interface Tag {
  key: string;
  value: string;
}

/** S3's limits. */
export const TAGS_MAX = { bucket: 50, object: 10 };

export const BUCKET_TAGS: DocumentKind = {
  title: "Tags",
  parameter: "tagging",
  Summary: TagList,
  Editor: (props) => <TagsDialog {...props} max={TAGS_MAX.bucket} />,
};

export function TagList({ document }: { document: XmlNode | null }) {
  const tags = tagsOf(document);
  if (!tags.length) return <p class="muted">No tags.</p>;
  return (
    <div>
      {tags.map(({ key, value }) => (
        <p key={key}>
          <Name value={key} />: <Name value={value} />
        </p>
      ))}
    </div>
  );
}

export function TagsDialog({
  document,
  max,
  save,
  onClose,
}: Omit<DocumentEditorProps, "bucket"> & { max: number }) {
  const stored = tagsOf(document);
  const [tags, setTags] = useState(stored.length ? stored : [{ key: "", value: "" }]);
  const edit = (tag: Tag, change: Partial<Tag>) =>
    setTags(tags.map((it) => (it === tag ? { ...it, ...change } : it)));
  return (
    <FormDialog title="Tags" action="Save" onSubmit={() => save(documentOf(tags))} onClose={onClose}>
      {tags.map((tag, index) => (
        <div key={index} class="bucket-tag">
          <TextField
            label={`Key ${index + 1}`}
            required={tag.value !== ""}
            value={tag.key}
            onChange={(key) => edit(tag, { key })}
          />
          <TextField
            label={`Value ${index + 1}`}
            value={tag.value}
            onChange={(value) => edit(tag, { value })}
          />
          <Button
            kind="quiet"
            icon="trash"
            label={`Remove tag ${index + 1}`}
            onClick={() => setTags(tags.filter((it) => it !== tag))}
          />
        </div>
      ))}
      <div class="row">
        <Button
          small
          icon="plus"
          disabled={tags.length >= max}
          onClick={() => setTags([...tags, { key: "", value: "" }])}
        >
          Add tag
        </Button>
        <span class="hint">Up to {max} tags.</span>
      </div>
    </FormDialog>
  );
}

function tagsOf(document: XmlNode | null): Tag[] {
  return (
    document
      ?.find("TagSet")
      ?.all("Tag")
      .map((it) => ({ key: it.get("Key"), value: it.get("Value") })) ?? []
  );
}

/** An empty tag set removes the tags, and needs no permission beyond that for setting them. */
function documentOf(tags: Tag[]): XmlNode {
  const elements = tags
    .filter(({ key }) => key)
    .map(
      ({ key, value }) => new XmlNode("Tag", [new XmlNode("Key", [], key), new XmlNode("Value", [], value)]),
    );
  return new XmlNode("Tagging", [new XmlNode("TagSet", elements)]);
}
