// Static website hosting. The form preserves routing rules, but does not edit them.

import { useState } from "preact/hooks";
import { plural } from "../../format";
import { Badge, FormDialog, KeyValueList, Name, Notice, SelectField, TextField } from "../../ui";
import { usePublicStatus } from "../PublicBadge";
import { XmlNode } from "../s3/document";
import type { DocumentEditorProps, DocumentKind, SummaryProps } from "./DocumentCard";

const ROOT = "WebsiteConfiguration";
const INDEX = "IndexDocument/Suffix";
const ERROR = "ErrorDocument/Key";
const HOST = "RedirectAllRequestsTo/HostName";
const PROTOCOL = "RedirectAllRequestsTo/Protocol";
const MODES = [
  ["off", "Off"],
  ["host", "Serve this bucket's objects"],
  ["redirect", "Redirect all requests to another host"],
] as const;
const PROTOCOLS = [
  ["", "Same as the request"],
  ["https", "HTTPS"],
  ["http", "HTTP"],
] as const;

export const WEBSITE: DocumentKind = { title: "Website", parameter: "website", Summary, Editor };

function Summary({ bucket, document }: SummaryProps) {
  const publicCause = usePublicStatus(bucket).data?.cause;
  if (!document)
    return (
      <p>
        <Badge>Off</Badge> Serves the bucket as a static website.
      </p>
    );
  const value = (path: string) => (document.get(path) ? <Name value={document.get(path)} /> : undefined);
  return (
    <>
      <KeyValueList
        items={{
          "Index document": value(INDEX),
          "Error document": value(ERROR),
          "Redirects to": value(HOST),
          Protocol: value(PROTOCOL),
          "Routing rules": document.find("RoutingRules")?.children.length,
        }}
      />
      {publicCause === "" && !document.get(HOST) && (
        <Notice tone="warn">
          Visitors are anonymous, but this bucket is not public. Add a policy that lets them read it.
        </Notice>
      )}
    </>
  );
}

function Editor({ bucket, document, save, onClose }: DocumentEditorProps) {
  const stored = (path: string) => document?.get(path) ?? "";
  const [form, setForm] = useState({
    mode: stored(HOST) ? "redirect" : "host",
    index: stored(INDEX) || "index.html",
    error: stored(ERROR),
    host: stored(HOST),
    protocol: stored(PROTOCOL),
  });
  const field = (name: keyof typeof form) => ({
    value: form[name],
    onChange: (value: string) => setForm({ ...form, [name]: value }),
  });
  const routing = document?.find("RoutingRules");
  const submit = () => {
    if (form.mode === "off") return save(null);
    if (form.mode === "redirect")
      return save(XmlNode.of(ROOT, { [HOST]: form.host.trim(), [PROTOCOL]: form.protocol }));
    const edited = XmlNode.of(ROOT, { [INDEX]: form.index, [ERROR]: form.error });
    if (routing) edited.children.push(routing);
    return save(edited);
  };
  return (
    <FormDialog title="Website" action="Save" onSubmit={submit} onClose={onClose}>
      <SelectField<string>
        label="Hosting"
        hint={`The site is served at ${bucket}.DOMAIN on the S3 port, if the gateway's website_domain is set to DOMAIN.`}
        options={MODES}
        {...field("mode")}
      />
      {form.mode === "host" && (
        <div class="grid">
          <TextField label="Index document" required {...field("index")} />
          <TextField label="Error document" placeholder="None" {...field("error")} />
        </div>
      )}
      {form.mode === "redirect" && (
        <div class="grid">
          <TextField label="Host name" required {...field("host")} />
          <SelectField<string> label="Protocol" options={PROTOCOLS} {...field("protocol")} />
        </div>
      )}
      {routing && form.mode !== "host" && (
        <Notice tone="warn">Saving also deletes {plural(routing.children.length, "routing rule")}.</Notice>
      )}
    </FormDialog>
  );
}
