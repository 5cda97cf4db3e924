/**
 * A task group owns a component's background tasks. Closing the group aborts the tasks' signal and waits for them to
 * finish. If a task throws, the whole group fails, so no error is swallowed.
 */
import { markHandled, errorMessageOf } from '../errors.ts';

/**
 * The handle that every component's `start…(options)` function returns. The code that starts a component is responsible
 * for closing it. `close` is idempotent, and resolves once all of the component's timers, sockets, streams and child
 * processes have been released.
 */
export interface Running {
  /** Shuts the component down gracefully. If the component is a leader, it transfers leadership first. Idempotent. */
  close(): Promise<void>;
  /** Resolves when the component exits on its own or after `close`; rejects if it failed. */
  readonly stopped: Promise<void>;
}

export interface TaskGroup {
  /** The signal that is passed to every task. It is aborted when the group is closed or a task fails. */
  readonly signal: AbortSignal;
  /** Runs `task` in the background. If the task rejects before the group's signal is aborted, the group fails. */
  run(name: string, task: (signal: AbortSignal) => Promise<void>): void;
  /** Aborts all tasks and waits for them to return. Idempotent. */
  close(): Promise<void>;
  /** Resolves when `close` has finished, or rejects with the error of the first task that fails. */
  readonly stopped: Promise<void>;
}

export function createTaskGroup(): TaskGroup {
  const controller = new AbortController();
  const tasks = new Set<Promise<void>>();
  let settle: { resolve(): void; reject(error: Error): void };
  const stopped = new Promise<void>((resolve, reject) => {
    settle = { resolve, reject };
  });
  // The group's owner may call close() without ever awaiting `stopped`. A failure must not then crash the process with
  // an unhandled rejection.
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
