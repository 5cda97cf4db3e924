/** The outcome of a request: an answer with the revision of its header, or a refusal that changed nothing. */
import type { StoreError, StoreErrorCode } from './errors.ts';

export interface Answer<R> {
  readonly ok: true;
  /** The protobuf message without its header. */
  readonly response: R;
  /** The `revision` of the answer's header. */
  readonly revision: number;
}

export interface Rejection {
  readonly ok: false;
  readonly error: StoreError;
}

export type Outcome<R> = Answer<R> | Rejection;

export function reject(code: StoreErrorCode): Rejection {
  return { ok: false, error: { code } };
}
