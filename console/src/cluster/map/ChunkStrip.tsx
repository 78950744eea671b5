// Draws an object's chunks in order as a row of cells.

import { CHUNK_STATUSES, type ChunkStatus } from "./placement";

/**
 * Uses one SVG path per colour, regardless of the number of cells. If `selected` is set, all other cells are
 * dimmed.
 */
export function ChunkStrip({ cells, selected }: { cells: ChunkStatus[]; selected?: number }) {
  const gap = Math.min(0.15, cells.length / 200);
  const box = (cell: number) => `M${cell} 0h${1 - gap}v1H${cell}z`;
  return (
    <svg class="strip" viewBox={`0 0 ${cells.length - gap} 1`} preserveAspectRatio="none" aria-hidden="true">
      {CHUNK_STATUSES.filter((status) => cells.includes(status)).map((status) => (
        <path
          key={status}
          class={`chunk-${status}`}
          opacity={selected === undefined ? 1 : 0.3}
          d={cells.map((it, cell) => (it === status ? box(cell) : "")).join("")}
        />
      ))}
      {selected !== undefined && <path class={`chunk-${cells[selected]}`} d={box(selected)} />}
    </svg>
  );
}
