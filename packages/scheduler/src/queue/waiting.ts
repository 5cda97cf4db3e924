import type { QueuedPod } from '../framework/plugin.ts';

/** A pod in the scheduling queue. */
export interface Waiting extends QueuedPod {
  readonly key: string;
  /** The time of the last try; the back-off counts from there. */
  readonly triedMs: number;
  /**
   * In backoff: the end of the back-off. In unschedulable: the time of the next try without any event. Monotonic
   * milliseconds.
   */
  readonly dueMs: number;
  /** The plugins that refused it last. */
  readonly rejectedBy: ReadonlySet<string>;
}
