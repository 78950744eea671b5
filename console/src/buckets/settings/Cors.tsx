import { useState } from "preact/hooks";
import { Checkbox, FormDialog, TextArea, TextField } from "../../ui";
import { XmlNode } from "../s3/document";
import { NumberField } from "./NumberField";
import { type EditorProps, Lines, type RuleKind } from "./Rules";

const METHODS = ["GET", "HEAD", "PUT", "POST", "DELETE"];

export const CORS: RuleKind = {
  title: "CORS",
  description:
    "Allow web applications on other origins to access this bucket. The console does not need a rule.",
  noun: "CORS rule",
  names: { parameter: "cors", root: "CORSConfiguration", rules: ["CORSRule"] },
  columns: [
    { title: "Origins", cell: (rule) => <Lines lines={texts(rule, "AllowedOrigin")} /> },
    { title: "Methods", cell: (rule) => texts(rule, "AllowedMethod").join(", ") },
    { title: "Headers", cell: (rule) => <Lines lines={[texts(rule, "AllowedHeader").join(", ") || "–"]} /> },
  ],
  Editor,
};

function texts(rule: XmlNode, name: string): string[] {
  return rule.all(name).map((it) => it.text);
}

function Editor({ rule = XmlNode.of("CORSRule", { AllowedMethod: "GET" }), save, onClose }: EditorProps) {
  // Only the lists that the user edited are rewritten.
  const [edits, setEdits] = useState<Record<string, string>>({});
  const [methods, setMethods] = useState(texts(rule, "AllowedMethod"));
  const list = (name: string, separator = ", ") => ({
    value: edits[name] ?? texts(rule, name).join(separator),
    onChange: (value: string) => setEdits({ ...edits, [name]: value }),
  });
  const submit = () => {
    const edited = rule.clone();
    for (const [name, value] of Object.entries({ ...edits, AllowedMethod: methods.join() })) {
      // Strip trailing slashes. An origin copied from the address bar has one and would never match.
      const values = value.split(/\/?(?:[\s,]+|$)/).filter(Boolean);
      edited.replace(
        name,
        values.map((text) => new XmlNode(name, [], text)),
      );
    }
    if (!edited.find("AllowedOrigin") || !methods.length)
      throw new Error("Specify at least one origin and one method.");
    return save(edited);
  };
  return (
    <FormDialog title="CORS rule" action="Save" onSubmit={submit} onClose={onClose}>
      <TextArea
        label="Allowed origins"
        hint="One per line, such as https://app.example.com. Use * as a wildcard."
        rows={3}
        {...list("AllowedOrigin", "\n")}
      />
      <fieldset class="bucket-fields">
        <legend>Allowed methods</legend>
        <div class="row spread">
          {METHODS.map((method) => (
            <Checkbox
              key={method}
              label={method}
              value={methods.includes(method)}
              onChange={(on) => setMethods(on ? [...methods, method] : methods.filter((it) => it !== method))}
            />
          ))}
        </div>
      </fieldset>
      <TextField
        label="Allowed headers"
        hint="Separate headers with commas. Use * to allow all."
        {...list("AllowedHeader")}
      />
      <TextField label="Exposed headers" hint="Multipart uploads require ETag." {...list("ExposeHeader")} />
      <NumberField label="Max age (seconds)" min={0} {...list("MaxAgeSeconds")} />
    </FormDialog>
  );
}
