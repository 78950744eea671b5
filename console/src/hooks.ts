// Hooks for loading data and running user actions.

import { useCallback, useEffect, useRef, useState } from "preact/hooks";

/** A hung connection can take minutes to fail, so polled data is reported as stale after this timeout. */
const STALE_TIMEOUT_MS = 20_000;

export interface Resource<T> {
  /** The last successful response. It is retained during a reload and after a failure. */
  data?: T;
  /** The error of the last attempt. */
  error?: unknown;
  reload: () => void;
}

/**
 * Loads on mount, and discards the data and reloads whenever `keys` (JSON values) change. With `intervalMs`, it
 * polls that long after each response, except while the tab is hidden. `slowdown` multiplies the interval for a
 * large response.
 */
export function useLoad<T>(
  load: (signal: AbortSignal) => Promise<T>,
  keys: unknown[],
  { intervalMs, slowdown }: { intervalMs?: number; slowdown?: (data: T) => number } = {},
): Resource<T> {
  const key = JSON.stringify(keys);
  const [state, setState] = useState<{ key: string; data?: T; error?: unknown }>({ key });
  const [generation, setGeneration] = useState(0);
  const latest = useRef(load);
  latest.current = load;

  useEffect(() => {
    const controller = new AbortController();
    const { signal } = controller;
    let timer: ReturnType<typeof setTimeout> | undefined;
    let factor = 1;
    const fail = (error: unknown) => {
      if (!signal.aborted) setState((old) => ({ key, data: old.key === key ? old.data : undefined, error }));
    };
    const run = async () => {
      if (intervalMs)
        timer = setTimeout(
          () => fail(new Error("The request timed out waiting for the gateway.")),
          STALE_TIMEOUT_MS,
        );
      try {
        const data = await latest.current(signal);
        factor = Math.max(1, slowdown?.(data) ?? 1);
        if (!signal.aborted) setState({ key, data });
      } catch (error) {
        fail(error);
      }
      clearTimeout(timer);
      if (intervalMs && !signal.aborted) timer = setTimeout(runWhenVisible, intervalMs * factor);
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
  }, [key, generation, intervalMs]);

  const reload = useCallback(() => setGeneration((old) => old + 1), []);
  return state.key === key ? { data: state.data, error: state.error, reload } : { reload };
}

export interface Action {
  busy: boolean;
  error: unknown;
  /** Runs `work` unless an earlier call is still running. A thrown value is stored in `error`. */
  run: (work: () => unknown) => Promise<void>;
}

/** Tracks the progress and error of an action that the user starts. */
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
