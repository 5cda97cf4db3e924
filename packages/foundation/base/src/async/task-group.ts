/**
 * The owner of background work. A component starts its loops in one group; closing the group aborts their
 * signal and waits for them. A loop that throws fails the group: nothing is swallowed.
 */
import { markHandled, errorMessageOf } from '../errors.ts';

/**
 * The shape of every component: `start…(options): Promise<Running>`. The code that starts a component also closes it.
 * `close` is idempotent and resolves when every timer, socket, stream and child of the component is gone.
 */
export interface Running {
  /** Shuts down cleanly; a leader transfers leadership first. Idempotent. */
  close(): Promise<void>;
  /** Resolves when the component exits on its own or after `close`; rejects if it failed. */
  readonly stopped: Promise<void>;
}

export interface TaskGroup {
  /** Aborted when the group is closed or a task failed. */
  readonly signal: AbortSignal;
  /** Runs `task` in the background; a rejection (other than after abort) fails the group. */
  run(name: string, task: (signal: AbortSignal) => Promise<void>): void;
  /** Aborts all tasks and waits for them to return. Idempotent. */
  close(): Promise<void>;
  /** Resolves after `close`; rejects with the first failure. */
  readonly stopped: Promise<void>;
}

export function createTaskGroup(): TaskGroup {
  const controller = new AbortController();
  const tasks = new Set<Promise<void>>();
  let settle: { resolve(): void; reject(error: Error): void };
  const stopped = new Promise<void>((resolve, reject) => {
    settle = { resolve, reject };
  });
  // A group whose owner only calls close() must not end the process with an unhandled rejection.
  markHandled(stopped);

  return {
    signal: controller.signal,
    stopped,
    run(name, task) {
      const running = task(controller.signal).catch((error: unknown) => {
        if (controller.signal.aborted) return;
        settle.reject(new Error(`${name} failed: ${errorMessageOf(error)}`, { cause: error }));
        controller.abort();
      });
      tasks.add(running);
      void running.finally(() => tasks.delete(running));
    },
    async close() {
      controller.abort();
      while (tasks.size > 0) await Promise.all(tasks);
      settle.resolve();
    },
  };
}
