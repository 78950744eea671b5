// Buttons that are hidden from a read-only operator. The gateway still authorizes every request.

import { type ComponentProps, createContext } from "preact";
import { useContext } from "preact/hooks";
import { request } from "../api/client";
import { queryString } from "../api/http";
import { useAdminRights } from "../api/session";
import { useLoad } from "../hooks";
import { Button } from "./Button";

/** The result of `useCanWrite` for the current page. */
export const CanWrite = createContext(true);

/** A button for a change through the admin API. */
export function AdminButton(props: ComponentProps<typeof Button>) {
  return useAdminRights().canChange ? <Button {...props} /> : null;
}

/** A button for a change through S3. */
export function WriteButton(props: ComponentProps<typeof Button>) {
  return useContext(CanWrite) ? <Button {...props} /> : null;
}

/** Returns false for a read-only operator whose policies, and those of `bucket`, allow no change through S3. */
export function useCanWrite(bucket?: string): boolean {
  const { canView, canChange } = useAdminRights();
  const applies = canView && !canChange;
  const url = `api/read-only${queryString({ bucket })}`;
  const { data, error } = useLoad<boolean>(
    async (signal) => applies && (await request(url, { method: "GET", signal })).json(),
    [applies && url],
  );
  // A temporary failure of `api/read-only` must not hide the write buttons.
  return !applies || data === false || Boolean(error);
}
