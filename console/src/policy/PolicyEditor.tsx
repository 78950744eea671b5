// A policy editor with templates and live validation. The caller saves the policy.

import { useState } from "preact/hooks";
import { Badge, Button, SelectField, TextArea, TextField } from "../ui";
import { checkPolicy, type Finding, NO_BUCKET } from "./check";
import { templates } from "./templates";

const FINDINGS_MAX = 6;

interface Props {
  value: string;
  onChange: (value: string) => void;
  /** Set for a bucket policy, and omitted for a user or group policy. */
  bucket?: string;
  /** Hides templates that grant permissions outside S3. */
  s3Only?: boolean;
}

export function PolicyEditor({ value, onChange, bucket, s3Only }: Props) {
  const [name, setName] = useState("");
  const templatesFor = (typed: string) =>
    templates({ bucket, s3Only, name: typed.trim().replace(/^s3:\/\/|\/$/g, "") });
  const available = templatesFor(name);
  const selected = [...available].find(([, text]) => text === value)?.[0] ?? "";
  // The user's text from before a template was selected, so that it can be restored.
  const [customText, setCustomText] = useState("");
  const choose = (title: string) => {
    if (!selected) setCustomText(value);
    onChange(available.get(title) ?? customText);
  };
  const takesName = templatesFor("one").get(selected) !== templatesFor("another").get(selected);
  const rename = (typed: string) => {
    setName(typed);
    onChange(templatesFor(typed).get(selected) ?? value);
  };
  const results = checkPolicy(value, bucket);
  return (
    <div class="stack">
      <SelectField
        label="Template"
        value={selected}
        onChange={choose}
        options={[
          ["", "None (custom policy)"],
          ...[...available.keys()].map((title) => [title, title] as const),
        ]}
      />
      {takesName && <TextField label={bucket ? "User" : "Bucket"} required value={name} onChange={rename} />}
      <TextArea
        label="Policy document"
        problem={results.find(({ message }) => message.endsWith(NO_BUCKET))?.message}
        rows={16}
        value={value}
        onChange={onChange}
      />
      <div class="row spread">
        <div aria-live="polite" class="stack tight">
          {takesName && !name ? (
            <p class="muted">Enter the {bucket ? "user" : "bucket"} name above.</p>
          ) : (
            value.trim() && <Findings results={results} />
          )}
        </div>
        <Button small disabled={indentPolicy(value) === value} onClick={() => onChange(indentPolicy(value))}>
          Format
        </Button>
      </div>
    </div>
  );
}

/**
 * Pretty-prints a policy. Returns the text unchanged if it is not JSON, or if formatting would lose a duplicate
 * field or numeric precision.
 */
export function indentPolicy(text: string): string {
  try {
    const indented = JSON.stringify(JSON.parse(text.trim()), null, 2);
    return skeleton(indented) === skeleton(text) ? indented : text;
  } catch {
    return text;
  }
}

/** Strips the strings and whitespace from JSON. */
function skeleton(json: string): string {
  return json.replace(/"(?:[^"\\]|\\.)*"|\s/g, "");
}

function Findings({ results }: { results: Finding[] }) {
  const findings = [...new Map(results.map(({ message, tone }) => [message, tone]))];
  if (!findings.length)
    return <p class="muted">No errors found. The server fully validates the policy when you save.</p>;
  return (
    <>
      {findings.slice(0, FINDINGS_MAX).map(([message, tone]) => (
        <p key={message}>
          <Badge tone={tone}>{tone === "bad" ? "Error" : "Warning"}</Badge> {message}
        </p>
      ))}
      {findings.length > FINDINGS_MAX && <p class="muted">And {findings.length - FINDINGS_MAX} more.</p>}
    </>
  );
}
