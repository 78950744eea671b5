// Settings that the user may not read get no card. One notice names them all.

import { type ComponentChildren, type ComponentProps, createContext } from "preact";
import { type Dispatch, type StateUpdater, useContext, useLayoutEffect, useState } from "preact/hooks";
import { Card, Notice } from "../../ui";
import { hasStatus } from "../s3/errors";

const SetRefused = createContext<Dispatch<StateUpdater<string[]>> | undefined>(undefined);

export function SettingCards({ children }: { children: ComponentChildren }) {
  const [refused, setRefused] = useState<string[]>([]);
  return (
    <SetRefused.Provider value={setRefused}>
      {refused.length > 0 && (
        <Notice>
          You may not see these settings: {refused.join(", ")}. Ask your administrator for access.
        </Notice>
      )}
      {children}
    </SetRefused.Provider>
  );
}

/** A card inside SettingCards. `error` is why its setting could not be read. */
export function SettingCard({
  error,
  ...card
}: ComponentProps<typeof Card> & { title: string; error: unknown }) {
  const setRefused = useContext(SetRefused);
  const refused = hasStatus(error, 403);
  useLayoutEffect(() => {
    if (!refused || !setRefused) return;
    setRefused((titles) => [...titles, card.title].sort());
    return () => setRefused((titles) => titles.filter((title) => title !== card.title));
  }, [refused, card.title, setRefused]);
  return refused ? null : <Card {...card} />;
}
