// The text of a policy, with templates and with checks while it is typed. Saving is the caller's.

import { useState } from "preact/hooks";
import { Badge, Button, SelectField, TextArea, TextField } from "../ui";
import { checkPolicy, type Finding, NO_BUCKET } from "./check";
import { templates } from "./templates";

const MOST_FINDINGS = 6;

interface Props {
  value: string;
  onChange: (value: string) => void;
  /** The bucket whose policy it is; none for that of a user or group. */
  bucket?: string;
  /** Leaves out templates that grant more than S3. */
  s3Only?: boolean;
}

export function PolicyEditor({ value, onChange, bucket, s3Only }: Props) {
  const [name, setName] = useState("");
  const about = (typed: string) =>
    templates({ bucket, s3Only, name: typed.trim().replace(/^s3:\/\/|\/$/g, "") });
  const offered = about(name);
  const chosen = [...offered].find(([, text]) => text === value)?.[0] ?? "";
  // What a template replaced, to go back to.
  const [own, setOwn] = useState("");
  const choose = (title: string) => {
    if (!chosen) setOwn(value);
    onChange(offered.get(title) ?? own);
  };
  const takesName = about("one").get(chosen) !== about("another").get(chosen);
  const rename = (typed: string) => {
    setName(typed);
    onChange(about(typed).get(chosen) ?? value);
  };
  const found = checkPolicy(value, bucket);
  return (
    <div class="stack">
      <SelectField
        label="Template"
        value={chosen}
        onChange={choose}
        options={[
          ["", "None: your own text"],
          ...[...offered.keys()].map((title) => [title, title] as const),
        ]}
      />
      {takesName && <TextField label={bucket ? "User" : "Bucket"} required value={name} onChange={rename} />}
      <TextArea
        label="Policy document"
        problem={found.find(({ message }) => message.endsWith(NO_BUCKET))?.message}
        rows={16}
        value={value}
        onChange={onChange}
      />
      <div class="row spread">
        <div aria-live="polite" class="stack tight">
          {takesName && !name ? (
            <p class="muted">Name the {bucket ? "user" : "bucket"} above.</p>
          ) : (
            value.trim() && <Findings found={found} />
          )}
        </div>
        <Button small disabled={indentPolicy(value) === value} onClick={() => onChange(indentPolicy(value))}>
          Indent
        </Button>
      </div>
    </div>
  );
}

/** A policy with a field on each line. Text stays as it is if it is not JSON, or would lose a repeated field or digits. */
export function indentPolicy(text: string): string {
  try {
    const indented = JSON.stringify(JSON.parse(text.trim()), null, 2);
    return skeleton(indented) === skeleton(text) ? indented : text;
  } catch {
    return text;
  }
}

/** JSON without its strings and white space. */
function skeleton(json: string): string {
  return json.replace(/"(?:[^"\\]|\\.)*"|\s/g, "");
}

function Findings({ found }: { found: Finding[] }) {
  const findings = [...new Map(found.map(({ message, tone }) => [message, tone]))];
  if (!findings.length)
    return <p class="muted">No mistakes found. The store checks the rest when you save.</p>;
  return (
    <>
      {findings.slice(0, MOST_FINDINGS).map(([message, tone]) => (
        <p key={message}>
          <Badge tone={tone}>{tone === "bad" ? "Mistake" : "Careful"}</Badge> {message}
        </p>
      ))}
      {findings.length > MOST_FINDINGS && <p class="muted">And {findings.length - MOST_FINDINGS} more.</p>}
    </>
  );
}
