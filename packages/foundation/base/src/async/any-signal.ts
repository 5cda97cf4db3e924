/** Combines abort signals for the duration of one piece of work. */

/**
 * Runs `work` with a signal that is aborted as soon as one of `signals` is, with the same reason. Use it instead of
 * `AbortSignal.any` for work that repeats for the life of a process. In Node 20, each `AbortSignal.any` call retains
 * memory for as long as its source signals live.
 */
export async function withAnySignal<T>(
  signals: readonly AbortSignal[],
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const combined = new AbortController();
  const follow = (): void => {
    const source = signals.find(({ aborted }) => aborted);
    if (source) combined.abort(source.reason);
  };
  follow();
  for (const signal of signals) signal.addEventListener('abort', follow);
  try {
    return await work(combined.signal);
  } finally {
    for (const signal of signals) signal.removeEventListener('abort', follow);
  }
}
