/**
 * CrashLoopBackOff, as in Kubernetes: the first restart is immediate, and later ones wait 10 s, 20 s, … up to 5 min
 * after the exit. The delay resets once a container has run for 10 min.
 *
 * Example, exits at 0, 1 and 12 s: restarts at 0 (delay becomes 10 s), at 11 (20 s), at 32 (40 s).
 */

const initialMs = 10_000;
const maxMs = 300_000;
const resetMs = 600_000;

export interface RestartBackoff {
  /** Remaining backoff of a container that exited at `finishedAtMs`; 0 if it may start. */
  waitMs(name: string, at: { readonly finishedAtMs: number; readonly nowMs: number }): number;
  /** The current delay, for messages. */
  delayMs(name: string): number;
  /** Records a restart, which doubles the delay. */
  restarted(name: string, nowMs: number): void;
}

export function createRestartBackoff(): RestartBackoff {
  const delays = new Map<string, { delayMs: number; restartedAtMs: number }>();
  return {
    waitMs(name, { finishedAtMs, nowMs }) {
      const entry = delays.get(name);
      if (!entry) return 0;
      if (finishedAtMs - entry.restartedAtMs > resetMs) {
        delays.delete(name);
        return 0;
      }
      // After the clock was set back, the exit may lie years ahead.
      if (finishedAtMs > nowMs + entry.delayMs) return 0;
      return Math.max(0, finishedAtMs + entry.delayMs - nowMs);
    },
    delayMs: (name) => delays.get(name)?.delayMs ?? 0,
    restarted(name, nowMs) {
      const entry = delays.get(name);
      const delayMs = entry ? Math.min(maxMs, entry.delayMs * 2) : initialMs;
      delays.set(name, { delayMs, restartedAtMs: nowMs });
    },
  };
}
