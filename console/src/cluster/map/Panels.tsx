// The map's side panels: the selected vendor and the removal simulation.

import { useEffect, useRef } from "preact/hooks";
import { spaceOf } from "../../api/terms";
import type { Estimate } from "../../api-types";
import { formatBytes, plural } from "../../format";
import type { Resource } from "../../hooks";
import { Button, Card, Loaded, Name, Table } from "../../ui";
import { WhatIfSummary } from "../Moves";
import { PathDetails } from "../Paths";
import { SpaceLegend } from "../Space";
import type { Vendor } from "../types";
import { ConditionBadge, VendorLink, VendorLocation } from "../VendorTable";
import { receivers } from "./history";
import { describeOverlay, type Overlay } from "./Tile";

const RECEIVERS_SHOWN = 6;

interface VendorProps {
  vendor: Vendor;
  vendors: Vendor[];
  overlay: Overlay;
  onSimulate: (leaving: Vendor[]) => void;
}

export function VendorPanel({ vendor, vendors, overlay, onSimulate }: VendorProps) {
  const zone = vendors.filter((it) => it.region === vendor.region && it.zone === vendor.zone);
  const machine = vendors.filter((it) => it.machine && it.machine === vendor.machine);
  const canAddToSimulation = overlay.leaving.length > 0 && !overlay.leaving.includes(vendor);
  const description = describeOverlay(vendor, overlay).join(". ");
  return (
    <div ref={useScrollIntoView()}>
      <Card
        title={<VendorLink vendor={vendor} />}
        description={
          <>
            <ConditionBadge vendor={vendor} /> <VendorLocation vendor={vendor} />
          </>
        }
      >
        {description && <p>{description}.</p>}
        <SpaceLegend space={spaceOf(vendor)} />
        <PathDetails path={vendor.path} />
        <div class="row">
          <Button small onClick={() => onSimulate([vendor])}>
            Simulate removal
          </Button>
          {canAddToSimulation && (
            <Button small onClick={() => onSimulate([...overlay.leaving, vendor])}>
              Add to simulation
            </Button>
          )}
          {machine.length > 1 && (
            <Button small onClick={() => onSimulate(machine)}>
              Simulate machine removal
            </Button>
          )}
          {vendor.zone && zone.length > Math.max(1, machine.length) && (
            <Button small onClick={() => onSimulate(zone)}>
              Simulate zone removal
            </Button>
          )}
        </div>
      </Card>
    </div>
  );
}

export function WhatIfPanel(props: {
  leaving: Vendor[];
  whatIf: Resource<Estimate | null>;
  onClose: () => void;
}) {
  const [first, second] = props.leaving;
  return (
    <div ref={useScrollIntoView()} aria-live="polite">
      <Card
        title={
          first && !second ? (
            <>
              If <Name value={first.name} /> is removed
            </>
          ) : (
            `If ${plural(props.leaving.length, "vendor")} are removed`
          )
        }
        description="An estimate for all objects. Nothing is changed."
        actions={
          <Button kind="quiet" small icon="close" label="Close the simulation" onClick={props.onClose} />
        }
      >
        <Loaded resource={props.whatIf}>{(whatIf) => whatIf && <SimulationResult whatIf={whatIf} />}</Loaded>
      </Card>
    </div>
  );
}

function SimulationResult({ whatIf }: { whatIf: Estimate }) {
  const rows = receivers(whatIf);
  return (
    <>
      <WhatIfSummary whatIf={whatIf} />
      {rows.length > 0 && (
        <Table
          label="Destination vendors"
          rows={rows}
          rowKey={(it) => it.vendor}
          pageSize={RECEIVERS_SHOWN}
          columns={[
            { title: "Vendor", cell: (it) => <VendorLink vendor={it} /> },
            { title: "Would receive", kind: "number", cell: (it) => formatBytes(it.moved) },
          ]}
        />
      )}
    </>
  );
}

/** Scrolls a panel into view. It can open off screen, below the map on a narrow display or at the top of a long map. */
function useScrollIntoView() {
  const ref = useRef<HTMLDivElement>(null);
  useEffect(() => {
    ref.current?.scrollIntoView({ block: "nearest" });
  }, []);
  return ref;
}
