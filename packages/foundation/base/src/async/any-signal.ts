/**
 * Combines abort signals for a limited time. Use these functions instead of `AbortSignal.any` for work that repeats for
 * the life of a process. In Node 20, each `AbortSignal.any` call retains memory for as long as its source signals live.
 */

/** Returns a signal that is aborted as soon as one of `signals` is, with the same reason, until `unlink` is called. */
export function linkSignals(signals: readonly AbortSignal[]): { signal: AbortSignal; unlink: () => void } {
  const combined = new AbortController();
  const follow = (): void => {
    const source = signals.find(({ aborted }) => aborted);
    if (source) combined.abort(source.reason);
  };
  follow();
  for (const signal of signals) signal.addEventListener('abort', follow);
  return {
    signal: combined.signal,
    unlink: () => signals.forEach((signal) => signal.removeEventListener('abort', follow)),
  };
}

/** Links `signals` while `work` runs. */
export async function withAnySignal<T>(
  signals: readonly AbortSignal[],
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const { signal, unlink } = linkSignals(signals);
  try {
    return await work(signal);
  } finally {
    unlink();
  }
}
