/**
 * The shape of every component: `start…(options): Promise<Running>`. The code that starts a component also closes it.
 * `close` is idempotent and resolves when every timer, socket, stream and child of the component is gone.
 */
export interface Running {
  /** Shuts down cleanly; a leader hands over first. Idempotent. */
  close(): Promise<void>;
  /** Resolves when the component ends by itself or after `close`; rejects when it failed and had to stop. */
  readonly stopped: Promise<void>;
}
