// Arrows between the casks of the map, which CSS has laid out: so they are measured.

import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { Arrow } from "./history";

/** How far an arrow bends from the straight line, as a share of its length, and in pixels at most. */
const BEND = 0.35;
const BEND_MAX_PX = 70;

/** Covers its parent, in which it looks for the tiles. */
export function Arrows({ arrows }: { arrows: Arrow[] }) {
  const svg = useRef<SVGSVGElement>(null);
  const [curves, setCurves] = useState<string[]>([]);
  useLayoutEffect(() => {
    const map = svg.current?.parentElement;
    if (!map) return;
    // It also reports once at the start.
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
    const box = map.querySelector(`[data-vendor="${id}"] .cask`)?.getBoundingClientRect();
    return box && { x: box.x - origin.x + box.width / 2, y: box.y - origin.y };
  });
  if (!a || !b) return undefined;
  const [dx, dy] = [b.x - a.x, b.y - a.y];
  // Upwards, or to the left within a column: the tiles' text is on the other sides.
  const side = Math.sign(dx) || -Math.sign(dy);
  const bend = side * Math.min(BEND, BEND_MAX_PX / (Math.hypot(dx, dy) || 1));
  return `M${a.x} ${a.y}q${dx / 2 + dy * bend} ${dy / 2 - dx * bend} ${dx} ${dy}`;
}
