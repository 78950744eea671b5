// Loading and changing things from components.

import { useCallback, useEffect, useRef, useState } from "preact/hooks";

/** A connection that hangs fails only after minutes, if ever. What is kept up to date counts as outdated after this. */
const OVERDUE_MS = 20_000;

export interface Resource<T> {
  /** The last answer. It stays while the next is on its way, and when that fails. */
  data?: T;
  /** Why the last attempt failed. */
  error?: unknown;
  reload: () => void;
}

/**
 * Loads now, and from scratch whenever `keys` (plain values) change. With `everyMs`, loads again that long after each
 * answer, but not while the tab is hidden.
 */
export function useLoad<T>(
  load: (signal: AbortSignal) => Promise<T>,
  keys: unknown[],
  { everyMs }: { everyMs?: number } = {},
): Resource<T> {
  const key = JSON.stringify(keys);
  const [state, setState] = useState<{ key: string; data?: T; error?: unknown }>({ key });
  const [round, setRound] = useState(0);
  const latest = useRef(load);
  latest.current = load;

  useEffect(() => {
    const controller = new AbortController();
    const { signal } = controller;
    let timer: ReturnType<typeof setTimeout> | undefined;
    const fail = (error: unknown) => {
      if (!signal.aborted) setState((old) => ({ key, data: old.key === key ? old.data : undefined, error }));
    };
    const run = async () => {
      if (everyMs) timer = setTimeout(() => fail(new Error("The store's answer is overdue.")), OVERDUE_MS);
      try {
        const data = await latest.current(signal);
        if (!signal.aborted) setState({ key, data });
      } catch (error) {
        fail(error);
      }
      clearTimeout(timer);
      if (everyMs && !signal.aborted) timer = setTimeout(runWhenVisible, everyMs);
    };
    const runWhenVisible = () => {
      if (document.hidden) document.addEventListener("visibilitychange", run, { once: true, signal });
      else run();
    };
    run();
    return () => {
      controller.abort();
      clearTimeout(timer);
    };
  }, [key, round, everyMs]);

  const reload = useCallback(() => setRound((old) => old + 1), []);
  return state.key === key ? { data: state.data, error: state.error, reload } : { reload };
}

export interface Action {
  busy: boolean;
  error: unknown;
  /** Runs `work` unless other work is running. What it throws becomes `error`. */
  run: (work: () => unknown) => Promise<void>;
}

/** The state of something that the user sets off. */
export function useAction(): Action {
  const [state, setState] = useState<{ busy: boolean; error?: unknown }>({ busy: false });
  const running = useRef(false);
  const run = async (work: () => unknown) => {
    if (running.current) return;
    running.current = true;
    setState({ busy: true });
    try {
      await work();
      setState({ busy: false });
    } catch (error) {
      setState({ busy: false, error });
    } finally {
      running.current = false;
    }
  };
  return { busy: state.busy, error: state.error, run };
}
