// Light or dark: as the system has it, until the user chooses the other.

import { Observable, useObservable } from "../observable";
import { Button } from "../ui";

const STORAGE_KEY = "ullage-theme";
const systemDark = matchMedia("(prefers-color-scheme: dark)");
const systemTheme = () => (systemDark.matches ? "dark" : "light");
const theme = new Observable<string>(systemTheme());

/** Sets the theme now, and whenever it changes. */
export function applyTheme(): void {
  const follow = () => theme.set(withStorage((storage) => storage.getItem(STORAGE_KEY)) ?? systemTheme());
  theme.subscribe(() => document.documentElement.setAttribute("data-theme", theme.value));
  systemDark.addEventListener("change", follow);
  follow();
}

export function ThemeSwitch() {
  const other = useObservable(theme) === "dark" ? "light" : "dark";
  const choose = () => {
    theme.set(other);
    withStorage((storage) =>
      other === systemTheme() ? storage.removeItem(STORAGE_KEY) : storage.setItem(STORAGE_KEY, other),
    );
  };
  return <Button kind="quiet" icon="theme" label={`Switch to ${other} theme`} onClick={choose} />;
}

function withStorage<T>(access: (storage: Storage) => T): T | undefined {
  try {
    return access(localStorage);
  } catch {
    // Where storage is switched off, the choice lasts as long as the page.
    return undefined;
  }
}
