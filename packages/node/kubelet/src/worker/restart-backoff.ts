/**
 * Computes the restart back-off of containers (CrashLoopBackOff), as in Kubernetes. The first restart is immediate, and
 * later restarts wait 10 s, 20 s, … up to 5 min after the exit. The delay resets once a container has run for 10 min,
 * or if its image or resources change.
 *
 * Example: a container that exits at 0, 1 and 12 s is restarted at 0 s (the next delay is 10 s), at 11 s (20 s) and at
 * 32 s (40 s).
 */
import { type Container, deepEqual } from '@flotilla/api';

const initialMs = 10_000;
const maxMs = 300_000;
const resetMs = 600_000;

export interface RestartBackoff {
  /**
   * Returns the remaining back-off, in milliseconds, of a container that exited at `finishedAtMs`. Returns 0 if the
   * container may start.
   */
  waitMs(container: Container, at: { readonly finishedAtMs: number; readonly nowMs: number }): number;
  /** Returns the container's current back-off delay, for use in status messages. */
  delayMs(name: string): number;
  /** Records a restart, which doubles the delay. */
  restarted(container: Container, nowMs: number): void;
}

export function createRestartBackoff(): RestartBackoff {
  const delays = new Map<string, { delayMs: number; restartedAtMs: number; spec: unknown }>();
  return {
    waitMs({ name, image, resources }, { finishedAtMs, nowMs }) {
      const entry = delays.get(name);
      if (!entry) return 0;
      if (finishedAtMs - entry.restartedAtMs > resetMs || !deepEqual(entry.spec, [image, resources])) {
        delays.delete(name);
        return 0;
      }
      // If the system clock was set back, the exit time may be years in the future. Restart immediately instead of
      // waiting that long.
      if (finishedAtMs > nowMs + entry.delayMs) return 0;
      return Math.max(0, finishedAtMs + entry.delayMs - nowMs);
    },
    delayMs: (name) => delays.get(name)?.delayMs ?? 0,
    restarted({ name, image, resources }, nowMs) {
      const entry = delays.get(name);
      const delayMs = entry ? Math.min(maxMs, entry.delayMs * 2) : initialMs;
      delays.set(name, { delayMs, restartedAtMs: nowMs, spec: [image, resources] });
    },
  };
}
