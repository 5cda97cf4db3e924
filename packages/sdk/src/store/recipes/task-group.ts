/** Runs tasks that end together: when a signal is aborted, or when one of them fails. */
import { setMaxListeners } from 'node:events';
import { onAbort } from '../connection.ts';
import { isInterruption } from '../errors.ts';

export class TaskGroup {
  readonly #stop = new AbortController();
  readonly #running = new Set<Promise<void>>();
  readonly #unlinks: readonly (() => void)[];
  #failure: { readonly error: unknown } | undefined;

  constructor(...signals: readonly (AbortSignal | undefined)[]) {
    setMaxListeners(0, this.#stop.signal);
    this.#unlinks = signals.map((signal) => onAbort(signal, () => this.#stop.abort()));
  }

  /** Starts a task, which must end when its signal is aborted. Returns a function that stops this task alone. */
  spawn(task: (signal: AbortSignal) => Promise<unknown>): () => void {
    const own = new AbortController();
    const unlink = onAbort(this.#stop.signal, () => own.abort());
    const run = async (): Promise<void> => {
      try {
        await task(own.signal);
      } catch (error) {
        if (own.signal.aborted && isInterruption(error)) return;
        this.#failure ??= { error };
        this.#stop.abort();
      }
    };
    const running = run().finally(() => {
      unlink();
      this.#running.delete(running);
    });
    this.#running.add(running);
    return () => own.abort();
  }

  /** Waits for all tasks, including those that start meanwhile. @throws the first error of a task */
  async join(): Promise<void> {
    for (const running of this.#running) await running;
    for (const unlink of this.#unlinks) unlink();
    if (this.#failure) throw this.#failure.error;
  }
}
