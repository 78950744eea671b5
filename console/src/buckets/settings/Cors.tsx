// Rules for requests from web pages of other origins.

import { useState } from "preact/hooks";
import { Checkbox, FormDialog, TextArea, TextField } from "../../ui";
import { Tree } from "../s3/document";
import { NumberField } from "./NumberField";
import { type EditorProps, Lines, type RuleKind } from "./Rules";

const METHODS = ["GET", "HEAD", "PUT", "POST", "DELETE"];

export const CORS: RuleKind = {
  title: "CORS",
  description: "Which web pages may use this bucket from a browser. The console needs no rule.",
  noun: "CORS rule",
  names: { parameter: "cors", root: "CORSConfiguration", rule: "CORSRule" },
  columns: [
    { title: "Origins", cell: (rule) => <Lines lines={texts(rule, "AllowedOrigin")} /> },
    { title: "Methods", cell: (rule) => texts(rule, "AllowedMethod").join(", ") },
    { title: "Headers", cell: (rule) => <Lines lines={[texts(rule, "AllowedHeader").join(", ") || "–"]} /> },
  ],
  Editor,
};

function texts(rule: Tree, name: string): string[] {
  return rule.all(name).map((it) => it.text);
}

function Editor({ rule = Tree.of("CORSRule", { AllowedMethod: "GET" }), save, onClose }: EditorProps) {
  // Only lists that were typed in are written anew.
  const [typed, setTyped] = useState<Record<string, string>>({});
  const [methods, setMethods] = useState(texts(rule, "AllowedMethod"));
  const list = (name: string, separator = ", ") => ({
    value: typed[name] ?? texts(rule, name).join(separator),
    onChange: (value: string) => setTyped({ ...typed, [name]: value }),
  });
  const submit = () => {
    const edited = rule.clone();
    for (const [name, value] of Object.entries({ ...typed, AllowedMethod: methods.join() })) {
      // An origin that is copied from the address bar ends in a slash, and would never match.
      const values = value.split(/\/?(?:[\s,]+|$)/).filter(Boolean);
      edited.replace(
        name,
        values.map((text) => new Tree(name, [], text)),
      );
    }
    if (!edited.find("AllowedOrigin") || !methods.length)
      throw new Error("A rule needs an origin and a method.");
    return save(edited);
  };
  return (
    <FormDialog title="CORS rule" action="Save" onSubmit={submit} onClose={onClose}>
      <TextArea
        label="Origins"
        hint="One a line, like https://app.example.com. A * stands for anything."
        rows={3}
        {...list("AllowedOrigin", "\n")}
      />
      <fieldset class="bucket-fields">
        <legend>Methods</legend>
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
        label="Headers that pages may send"
        hint="Separated by commas; * for all."
        {...list("AllowedHeader")}
      />
      <TextField
        label="Headers that pages may read"
        hint="Uploads in parts need ETag."
        {...list("ExposeHeader")}
      />
      <NumberField label="Seconds that browsers remember the rule" min={0} {...list("MaxAgeSeconds")} />
    </FormDialog>
  );
}
