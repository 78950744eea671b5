// An object from its first chunk to its last, as a row of cells.

import { MARKS, type Mark } from "./placement";

/** One path for each colour, however many cells there are. With `chosen`, all other cells are faint. */
export function Strip({ cells, chosen }: { cells: Mark[]; chosen?: number }) {
  const gap = Math.min(0.15, cells.length / 200);
  const box = (cell: number) => `M${cell} 0h${1 - gap}v1H${cell}z`;
  return (
    <svg class="strip" viewBox={`0 0 ${cells.length - gap} 1`} preserveAspectRatio="none" aria-hidden="true">
      {MARKS.filter((mark) => cells.includes(mark)).map((mark) => (
        <path
          key={mark}
          class={`mark-${mark}`}
          opacity={chosen === undefined ? 1 : 0.3}
          d={cells.map((it, cell) => (it === mark ? box(cell) : "")).join("")}
        />
      ))}
      {chosen !== undefined && <path class={`mark-${cells[chosen]}`} d={box(chosen)} />}
    </svg>
  );
}
