// Hides the cards of settings that the user cannot read, and lists them in a single notice.

import { type ComponentChildren, type ComponentProps, createContext } from "preact";
import { type Dispatch, type StateUpdater, useContext, useLayoutEffect, useState } from "preact/hooks";
import { Card, Notice } from "../../ui";
import { hasStatus } from "../s3/errors";

const SetDenied = createContext<Dispatch<StateUpdater<string[]>> | undefined>(undefined);

export function SettingCards({ children }: { children: ComponentChildren }) {
  const [denied, setDenied] = useState<string[]>([]);
  return (
    <SetDenied.Provider value={setDenied}>
      {denied.length > 0 && (
        <Notice>
          You do not have permission to view these settings: {denied.join(", ")}. Ask your administrator for
          access.
        </Notice>
      )}
      {children}
    </SetDenied.Provider>
  );
}

/** Must be inside SettingCards. `error` is the error from loading the setting. */
export function SettingCard({
  error,
  ...card
}: ComponentProps<typeof Card> & { title: string; error: unknown }) {
  const setDenied = useContext(SetDenied);
  const denied = hasStatus(error, 403);
  useLayoutEffect(() => {
    if (!denied || !setDenied) return;
    setDenied((titles) => [...titles, card.title].sort());
    return () => setDenied((titles) => titles.filter((title) => title !== card.title));
  }, [denied, card.title, setDenied]);
  return denied ? null : <Card {...card} />;
}
