// Draws arrows between vendors on the map. CSS lays out the tiles, so their positions are measured from the DOM.

import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { Arrow } from "./history";

/** The curvature of an arrow as a fraction of its length, and its limit in pixels. */
const BEND = 0.35;
const BEND_MAX_PX = 70;

/** Overlays its parent element, which must contain the tiles. */
export function Arrows({ arrows }: { arrows: Arrow[] }) {
  const svg = useRef<SVGSVGElement>(null);
  const [curves, setCurves] = useState<string[]>([]);
  useLayoutEffect(() => {
    const map = svg.current?.parentElement;
    if (!map) return;
    // A ResizeObserver also fires once when observation starts.
    const observer = new ResizeObserver(() => setCurves(arrows.flatMap((arrow) => curve(map, arrow) ?? [])));
    observer.observe(map);
    return () => observer.disconnect();
  }, [arrows]);
  return (
    <svg ref={svg} class="map-arrows" aria-hidden="true">
      <marker
        id="arrowhead"
        viewBox="0 0 8 8"
        refX="6"
        refY="4"
        markerWidth="5"
        markerHeight="5"
        orient="auto"
      >
        <path d="M0 0l8 4-8 4z" />
      </marker>
      {curves.map((d) => (
        <path key={d} d={d} marker-end="url(#arrowhead)" />
      ))}
    </svg>
  );
}

function curve(map: HTMLElement, { from, to }: Arrow): string | undefined {
  const origin = map.getBoundingClientRect();
  const [a, b] = [from, to].map((id) => {
    const box = map.querySelector(`[data-vendor="${id}"] .gauge`)?.getBoundingClientRect();
    return box && { x: box.x - origin.x + box.width / 2, y: box.y - origin.y };
  });
  if (!a || !b) return undefined;
  const [dx, dy] = [b.x - a.x, b.y - a.y];
  // Bend upwards, or to the left within a column, to avoid the text of the tiles.
  const side = Math.sign(dx) || -Math.sign(dy);
  const bend = side * Math.min(BEND, BEND_MAX_PX / (Math.hypot(dx, dy) || 1));
  return `M${a.x} ${a.y}q${dx / 2 + dy * bend} ${dy / 2 - dx * bend} ${dx} ${dy}`;
}
