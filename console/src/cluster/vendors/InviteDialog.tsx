// Invites a vendor: collects its settings, shows the join command, and waits for it to join.

import { useRef, useState } from "preact/hooks";
import { admin } from "../../api/client";
import type { Invitation } from "../../api-types";
import { formatDuration } from "../../format";
import { useLoad } from "../../hooks";
import {
  Button,
  CopyBlock,
  CopyButton,
  Dialog,
  FormDialog,
  Name,
  Notice,
  SelectField,
  TextField,
} from "../../ui";
import type { Vendor } from "../types";
import { VendorLink } from "../VendorTable";
import { joinCommand, type NewVendor } from "./joinCommand";

const TTL_OPTIONS = [
  ["1h", "1 hour"],
  ["24h", "1 day"],
  ["7d", "7 days"],
  ["30d", "30 days"],
] as const;
const BLANK: NewVendor = {
  name: "",
  address: "",
  region: "",
  zone: "",
  data: "/var/lib/ullage-vendor",
  device: "",
  capacity: "",
};

interface Props {
  vendors: Vendor[];
  onClose: () => void;
}

type NamedInvitation = Invitation & { name: string; command: string };

export function InviteDialog(props: Props) {
  const nodes = useLoad((signal) => admin("GET", "metad", { signal }), []);
  // A standalone store's embedded metadata node has no address that a vendor could connect to.
  if (!nodes.data || nodes.data.members.some((it) => it.address)) return <InviteForm {...props} />;
  return (
    <Dialog title="Invite vendor" onClose={props.onClose}>
      <Notice>
        This is a standalone store, so its vendors are fixed at startup. To add servers as vendors, deploy a
        cluster.
      </Notice>
    </Dialog>
  );
}

function InviteForm({ vendors, onClose }: Props) {
  const [vendor, setVendor] = useState(BLANK);
  const [ttl, setTtl] = useState("24h");
  const created = useRef<NamedInvitation>(null);
  const [invitation, setInvitation] = useState<NamedInvitation>();
  if (invitation) return <JoinInstructions invitation={invitation} vendors={vendors} onClose={onClose} />;
  const invite = async () => {
    const name = vendor.name.trim();
    if (vendors.some((it) => it.name === name)) throw new Error("A vendor with this name already exists.");
    const command = joinCommand(vendor);
    const response = await admin("POST", "invitations", { body: { life_ms: ttl } });
    created.current = { ...response, name, command: command(response.token) };
  };
  const field = (name: keyof NewVendor) => ({
    value: vendor[name],
    onChange: (value: string) => setVendor((old) => ({ ...old, [name]: value })),
  });
  return (
    <FormDialog
      wide
      title="Invite vendor"
      action="Create invitation"
      onSubmit={invite}
      onClose={() => (created.current ? setInvitation(created.current) : onClose())}
    >
      <p>Enter the new server's settings to generate its join command.</p>
      <div class="halves">
        <TextField label="Name" hint="Must be unique in the cluster." required {...field("name")} />
        <TextField
          label="Address"
          hint="The address that gateways connect to. The default port is 9320."
          required
          {...field("address")}
        />
        <TextField label="Region" hint="Optional." {...field("region")} />
        <TextField
          label="Zone"
          hint="Optional. Servers in the same failure domain share a zone."
          {...field("zone")}
        />
        <TextField
          label="Storage directory"
          hint="An empty directory for chunks, ideally on a dedicated disk."
          required
          {...field("device")}
        />
        <TextField
          label="Capacity"
          hint="For example, 2 TiB. Leave empty to use the whole file system."
          {...field("capacity")}
        />
        <TextField
          label="Data directory"
          hint="Contains the vendor's key and index."
          required
          {...field("data")}
        />
        <SelectField label="Invitation expires after" options={TTL_OPTIONS} value={ttl} onChange={setTtl} />
      </div>
    </FormDialog>
  );
}

function JoinInstructions({ invitation, vendors, onClose }: Props & { invitation: NamedInvitation }) {
  const joined = vendors.find((it) => it.name === invitation.name);
  return (
    <Dialog wide title="Run this on the new server" onClose={onClose}>
      {invitation.warnings.map((warning) => (
        <Notice key={warning} tone="warn">
          {warning.replaceAll("`", "")}
        </Notice>
      ))}
      <p>
        Run it as a user who can create these directories, such as root. The join token is valid for one
        vendor and expires in {formatDuration(invitation.life_ms)}. It is not shown again.
      </p>
      <CopyBlock text={invitation.command} label="Copy command" />
      <p class="muted">
        An agent that runs as a service needs only the token, in its <code>join_token_file</code>.
        <CopyButton text={invitation.token} label="Copy token" />
      </p>
      <div role="status">
        {joined ? (
          <Notice tone="good">
            <VendorLink vendor={joined} /> has joined.
          </Notice>
        ) : (
          <Notice tone="neutral">
            Waiting for <Name value={invitation.name} /> to join. You can close this dialog.
          </Notice>
        )}
      </div>
      <footer>
        <Button kind="primary" onClick={onClose}>
          Done
        </Button>
      </footer>
    </Dialog>
  );
}
