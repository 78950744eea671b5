// All users can read reservations through the admin API, but changing them there needs full admin rights. Other
// users change them through S3.

import { admin, s3 } from "../api/client";
import type { NewReservation, Reservation } from "../api-types";

/** The request without nulls, which an S3 query cannot represent. `ttl` is a duration such as "7d". */
type ReservationRequest = {
  [Key in keyof NewReservation as Exclude<Key, "seconds">]: NonNullable<NewReservation[Key]>;
} & { ttl: string };

const OPERATION = { "ullage-reservation": "" };

export const hasEnded = ({ state }: Reservation) => state === "expired" || state === "returned";

/** Returns active reservations first, and the newest first within each group. */
export async function listReservations(signal: AbortSignal): Promise<Reservation[]> {
  const all = await admin("GET", "reservations", { signal });
  return all.sort(
    (a, b) =>
      Number(hasEnded(a)) - Number(hasEnded(b)) ||
      b.reservation.localeCompare(a.reservation, "en", { numeric: true }),
  );
}

export async function reserve({ ttl, ...request }: ReservationRequest): Promise<void> {
  if (request.user) await admin("POST", "reservations", { body: { ...request, seconds: ttl } });
  else
    await s3("POST", {
      ...OPERATION,
      size: request.bytes,
      for: ttl,
      class: request.class,
      "max-price": request.max_price,
    });
}

/** Extends the reservation to expire `ttl` from now. */
export async function extend(id: string, ttl: string, asOperator: boolean): Promise<void> {
  if (asOperator) await admin("PUT", `reservations/${id}`, { body: { seconds: ttl } });
  else await s3("POST", { ...OPERATION, id, for: ttl });
}

export async function returnReservation(id: string, asOperator: boolean): Promise<void> {
  if (asOperator) await admin("DELETE", `reservations/${id}`);
  else await s3("DELETE", { ...OPERATION, id });
}
