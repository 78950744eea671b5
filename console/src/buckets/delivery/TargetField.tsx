// The target of a notification or replication rule. Only operators can list targets, so other users enter an ARN.

import { admin } from "../../api/client";
import { useAdminRights } from "../../api/session";
import { useLoad } from "../../hooks";
import { href } from "../../router";
import { Loaded, SelectField, TextField } from "../../ui";

interface Props {
  purpose: "notification" | "replication";
  /** The target's ARN. */
  value: string;
  onChange: (arn: string) => void;
}

export function targetNameOf(arn: string): string {
  return arn.slice(arn.lastIndexOf(":") + 1);
}

export function TargetField({ purpose, ...field }: Props) {
  if (useAdminRights().canView) return <TargetSelect purpose={purpose} {...field} />;
  return (
    <TextField
      label="Target ARN"
      hint="Your administrator creates targets and can give you the ARN."
      required
      {...field}
    />
  );
}

function TargetSelect({ purpose, ...field }: Props) {
  const targets = useLoad((signal) => admin("GET", "targets", { signal }), []);
  const hint = (
    <>
      Add {purpose} targets on the <a href={href(["targets"])}>Targets</a> page.
    </>
  );
  return (
    <Loaded resource={targets}>
      {(all) => {
        const usable = all.filter(
          (it) => it.state !== "removed" && (it.kind === "s3") === (purpose === "replication"),
        );
        // The rule may name a removed target, or use another form of its ARN.
        const arns = new Map(
          ["", ...usable.map((it) => it.arn), field.value].map((arn) => [targetNameOf(arn), arn]),
        );
        const options = [...arns].map(([name, arn]) => [arn, name || "Choose a target"] as const);
        return <SelectField label="Target" hint={hint} required options={options} {...field} />;
      }}
    </Loaded>
  );
}
