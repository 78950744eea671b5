// The theme follows the system setting until the user overrides it.

import { Observable, useObservable } from "../observable";
import { Button } from "../ui";

const STORAGE_KEY = "ullage-theme";
const systemDark = matchMedia("(prefers-color-scheme: dark)");
const systemTheme = () => (systemDark.matches ? "dark" : "light");
const theme = new Observable<string>(systemTheme());

/** Applies the current theme and all later changes. */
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
    // If local storage is disabled, the choice lasts only until the page is reloaded.
    return undefined;
  }
}
