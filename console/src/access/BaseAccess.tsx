// The base access policy that the root user assigns to a user. It is the same as `ullage admin user policy`.

import { useState } from "preact/hooks";
import { requireUnchanged } from "../api/unchanged";
import { useLoad } from "../hooks";
import { PolicyEditor } from "../policy/PolicyEditor";
import { AdminButton, Card, CopyBlock, FormDialog, Loaded, SelectField, toast } from "../ui";
import { BASE_ACCESS, type BaseAccess, getBaseAccess, setBaseAccess } from "./admin";

const DESCRIPTION =
  "The user's default S3 permissions. Groups and other policies can allow more or deny some of them.";

export function BaseAccessCard({ user }: { user: string }) {
  const access = useLoad(() => getBaseAccess(user), [user]);
  const [draft, setDraft] = useState<BaseAccess>();
  const [original, setOriginal] = useState<BaseAccess>();
  const edit = () => {
    setOriginal(access.data);
    setDraft(access.data);
  };
  const save = async (changed: BaseAccess) => {
    requireUnchanged("the base access", original, await getBaseAccess(user));
    await setBaseAccess(user, changed);
    toast("Base access saved.");
  };
  return (
    <Card
      title="Base access"
      description={DESCRIPTION}
      actions={
        access.data && (
          <AdminButton small onClick={edit}>
            Change access
          </AdminButton>
        )
      }
    >
      <Loaded resource={access}>
        {({ kind, document }) =>
          document ? <CopyBlock text={document} label="Copy policy" /> : <p>{BASE_ACCESS[kind]}</p>
        }
      </Loaded>
      {draft && (
        <FormDialog
          title="Change access"
          action="Save"
          wide={draft.kind === "document"}
          onSubmit={() => save(draft).finally(access.reload)}
          onClose={() => setDraft(undefined)}
        >
          <BaseAccessFields value={draft} onChange={setDraft} />
        </FormDialog>
      )}
    </Card>
  );
}

export function BaseAccessFields({
  value,
  onChange,
}: {
  /** A new user has none, so that it gets no rights that the operator did not choose. */
  value: BaseAccess | undefined;
  onChange: (value: BaseAccess) => void;
}) {
  const choices = Object.entries(BASE_ACCESS) as [BaseAccess["kind"] | "", string][];
  return (
    <>
      <SelectField
        label="Base access"
        hint={DESCRIPTION}
        required
        value={value?.kind ?? ""}
        options={value ? choices : [["", "Choose…"], ...choices]}
        onChange={(kind) => kind && onChange({ document: "", ...value, kind })}
      />
      {value?.kind === "document" && (
        <PolicyEditor
          s3Only
          value={value.document}
          onChange={(document) => onChange({ ...value, document })}
        />
      )}
    </>
  );
}
