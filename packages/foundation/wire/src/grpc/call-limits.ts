/** Ends a client call early when its timeout expires or its abort signal fires. */
import { StatusCode } from '../rpc/status.ts';
import type { Deadlines, Expiring } from './deadlines.ts';

export interface CallLimits {
  readonly signal: AbortSignal | undefined;
  /** The call's timeout in milliseconds, measured from now, or undefined for no timeout. */
  readonly timeoutMs: number | undefined;
}

export class CallEnd implements Expiring {
  readonly deadlineAt: number;
  readonly #deadlines: Deadlines;
  readonly #signal: AbortSignal | undefined;
  readonly #end: (status: StatusCode, text: string) => void;

  /**
   * @param end called when the timeout expires or the signal is aborted. It is called at most once, and never after
   *   {@link forget}.
   */
  constructor(
    deadlines: Deadlines,
    { signal, timeoutMs }: CallLimits,
    end: (status: StatusCode, text: string) => void,
  ) {
    this.#deadlines = deadlines;
    this.#signal = signal;
    this.#end = end;
    this.deadlineAt = timeoutMs === undefined ? Infinity : performance.now() + timeoutMs;
    if (this.deadlineAt !== Infinity) deadlines.add(this);
    signal?.addEventListener('abort', this.cancel, { once: true });
  }

  expire(): void {
    this.forget();
    this.#end(StatusCode.DEADLINE_EXCEEDED, 'Deadline exceeded');
  }

  forget(): void {
    if (this.deadlineAt !== Infinity) this.#deadlines.delete(this);
    this.#signal?.removeEventListener('abort', this.cancel);
  }

  readonly cancel = (): void => {
    this.forget();
    this.#end(StatusCode.CANCELLED, 'call was cancelled');
  };
}
