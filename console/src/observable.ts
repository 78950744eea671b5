// State that is shared outside the component tree.

import { useLayoutEffect, useState } from "preact/hooks";

export class Observable<T> {
  private readonly listeners = new Set<() => void>();
  private current: T;

  constructor(initial: T) {
    this.current = initial;
  }

  get value(): T {
    return this.current;
  }

  set(value: T): void {
    this.current = value;
    for (const listener of [...this.listeners]) listener();
  }

  /** Calls `listener` after each change, until the returned function is called. */
  subscribe(listener: () => void): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }
}

/** Returns the current value, and re-renders the component when it changes. */
export function useObservable<T>(observable: Observable<T>): T {
  const [, setRendered] = useState(observable.value);
  useLayoutEffect(() => {
    setRendered(observable.value);
    return observable.subscribe(() => setRendered(observable.value));
  }, [observable]);
  return observable.value;
}
