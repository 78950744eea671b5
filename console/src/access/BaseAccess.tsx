// The policy that the store's root gives a user, as `ullage admin user policy` does.

import { useState } from "preact/hooks";
import { requireUnchanged } from "../api/unchanged";
import { useLoad } from "../hooks";
import { PolicyEditor } from "../policy/PolicyEditor";
import { Button, Card, CopyBlock, FormDialog, Loaded, SelectField, toast } from "../ui";
import { BASE_ACCESS, type BaseAccess, getBaseAccess, setBaseAccess } from "./admin";

const ABOUT = "What the user may do in S3, before groups and other policies add or deny anything.";

export function BaseAccessCard({ user }: { user: string }) {
  const access = useLoad(() => getBaseAccess(user), [user]);
  const [draft, setDraft] = useState<BaseAccess>();
  const [began, setBegan] = useState<BaseAccess>();
  const edit = () => {
    setBegan(access.data);
    setDraft(access.data);
  };
  const save = async (changed: BaseAccess) => {
    requireUnchanged("the base access", began, await getBaseAccess(user));
    await setBaseAccess(user, changed);
    toast("Base access saved.");
  };
  return (
    <Card
      title="Base access"
      description={ABOUT}
      actions={
        access.data && (
          <Button small onClick={edit}>
            Change access
          </Button>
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
  value: BaseAccess;
  onChange: (value: BaseAccess) => void;
}) {
  return (
    <>
      <SelectField
        label="Base access"
        hint={ABOUT}
        value={value.kind}
        options={Object.entries(BASE_ACCESS) as [BaseAccess["kind"], string][]}
        onChange={(kind) => onChange({ ...value, kind })}
      />
      {value.kind === "document" && (
        <PolicyEditor
          s3Only
          value={value.document}
          onChange={(document) => onChange({ ...value, document })}
        />
      )}
    </>
  );
}
