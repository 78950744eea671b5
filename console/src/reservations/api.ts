// Reservations. Everybody reads them from the admin API, but only the root may change them there: the others do so by S3.

import { admin, s3 } from "../api/client";
import type { Id } from "../api/http";

/** Sizes are in bytes, times in ISO 8601. */
export interface Reservation {
  reservation: string;
  owner: string;
  state: "active" | "short" | "used up" | "expired" | "returned";
  class: string;
  bytes: number;
  used: number;
  left: number;
  short: number;
  max_price: number | null;
  created: string;
  until: string;
  vendors: { vendor: Id; name: string; device_class: string; reserved: number; leased: number }[];
}

interface Wanted {
  bytes: number;
  /** Like "7d". */
  life: string;
  class: string;
  max_price?: number;
  /** Whose it is to be, if not the caller's. */
  user?: string;
}

const OPERATION = { "ullage-reservation": "" };

export const hasEnded = ({ state }: Reservation) => state === "expired" || state === "returned";

/** Running ones first, the newest of them first. */
export async function listReservations(signal: AbortSignal): Promise<Reservation[]> {
  const all = await admin<Reservation[]>("GET", "reservations", { signal });
  return all.sort(
    (a, b) =>
      Number(hasEnded(a)) - Number(hasEnded(b)) ||
      b.reservation.localeCompare(a.reservation, "en", { numeric: true }),
  );
}

export async function reserve({ life, ...wanted }: Wanted): Promise<void> {
  if (wanted.user) await admin("POST", "reservations", { body: { ...wanted, seconds: life } });
  else
    await s3("POST", {
      ...OPERATION,
      size: wanted.bytes,
      for: life,
      class: wanted.class,
      "max-price": wanted.max_price,
    });
}

/** Makes it last for `life` from now on. */
export async function extend(id: string, life: string): Promise<void> {
  await s3("POST", { ...OPERATION, id, for: life });
}

export async function giveBack(id: string): Promise<void> {
  await s3("DELETE", { ...OPERATION, id });
}
