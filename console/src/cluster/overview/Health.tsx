// The first thing on the overview: whether somebody must act, and how.

import { CopyBlock, Icon, visibleName } from "../../ui";
import { withEndpoint } from "../command";
import type { Cluster } from "../load";
import type { MetadataNode } from "../types";
import { VendorLink } from "../VendorTable";
import { type Finding, findingsOf, verdictOf } from "./findings";

const VENDORS_NAMED = 8;

/** If `isOutdated`, the last attempt to ask has failed, and an old "healthy" must not stand. */
export function Health(props: { cluster?: Cluster; nodes: MetadataNode[]; isOutdated: boolean }) {
  if (props.isOutdated) {
    return (
      <Verdict tone="bad" title="No answer" findings={[]}>
        Check that this gateway and a majority of the metadata nodes run. Figures below are the last that were
        known.
      </Verdict>
    );
  }
  if (!props.cluster) return null;
  const { status, vendors } = props.cluster;
  const findings = findingsOf(status, vendors, props.nodes, Date.now());
  // The sentence begins with a verdict of its own, which the title replaces.
  const summary = status.summary?.replace(/^(healthy|(data )?at risk): /, "");
  return (
    <Verdict {...verdictOf(status, findings)} findings={findings}>
      {summary
        ? `${visibleName(summary)}.`
        : "The leader does not tell how copies do. An election or an upgrade may be under way."}
    </Verdict>
  );
}

function Verdict(props: ReturnType<typeof verdictOf> & { findings: Finding[]; children: string }) {
  return (
    <section class={`health tone-${props.tone}`} aria-label="Health">
      <div class="health-verdict">
        <Icon name={props.tone === "good" ? "check" : props.tone === "info" ? "clock" : "warning"} />
        <div>
          <h2 aria-live="polite">{props.title}</h2>
          <p>{props.children}</p>
        </div>
      </div>
      {props.findings.map((finding) => (
        <Advice key={finding.title} finding={finding} />
      ))}
    </section>
  );
}

function Advice({ finding: { tone, title, advice, command, vendors = [] } }: { finding: Finding }) {
  return (
    <div class={`health-finding tone-${tone}`}>
      <Icon name={tone === "info" ? "info" : "warning"} />
      <div class="row spread">
        <div>
          <h3>
            {visibleName(title)}
            {vendors.slice(0, VENDORS_NAMED).map((vendor, index) => (
              <span key={vendor.vendor}>
                {index ? ", " : ": "}
                <VendorLink vendor={vendor} />
              </span>
            ))}
            {vendors.length > VENDORS_NAMED && ` and ${vendors.length - VENDORS_NAMED} more`}
          </h3>
          <p class="muted">{advice}</p>
        </div>
        {command && <CopyBlock text={withEndpoint(command, location.origin)} label="Copy command" />}
      </div>
    </div>
  );
}
