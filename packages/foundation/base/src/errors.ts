/**
 * Defines operating errors, which are failures that can occur in a correct program. Each has a stable `code` for
 * callers to match on, a message that tells the user what to do, and the underlying `cause`.
 */

/** An expected runtime failure, as opposed to a bug in the program. Callers identify it by its `code`. */
export class OperatingError extends Error {
  override readonly name = 'OperatingError';
  readonly code: string;

  constructor(code: string, message: string, options?: { cause?: unknown }) {
    super(message, options);
    this.code = code;
  }
}

/**
 * Returns the message of any thrown value. For a `JSON.parse` error it omits the quoted excerpt of the input, which
 * could contain a credential.
 */
export function errorMessageOf(thrown: unknown): string {
  // oxlint-disable-next-line mechanisms/no-error-text -- V8's errors have no codes
  if (thrown instanceof SyntaxError && thrown.message.endsWith(' is not valid JSON')) {
    // oxlint-disable-next-line mechanisms/no-error-text -- V8's errors have no codes
    const character = /^Unexpected token ('.')/su.exec(thrown.message)?.[1];
    return character === undefined ? 'invalid JSON' : `invalid character ${character} in JSON`;
  }
  return thrown instanceof Error ? thrown.message : String(thrown);
}

/** Returns the string `code` of a thrown value, such as a Node system error, or undefined if it has none. */
export function errorCodeOf(thrown: unknown): string | undefined {
  if (typeof thrown !== 'object' || thrown === null || !('code' in thrown)) return undefined;
  return typeof thrown.code === 'string' ? thrown.code : undefined;
}

/** Returns the result of `work`, or undefined if it throws an error with one of the codes, such as `ENOENT`. */
export function tolerate<T>(codes: readonly string[], work: () => T): T | undefined {
  try {
    return work();
  } catch (error) {
    if (codes.includes(errorCodeOf(error) ?? '')) return undefined;
    throw error;
  }
}

/** Like `tolerate`, for work that returns a promise. */
export async function tolerateAsync<T>(codes: readonly string[], work: () => Promise<T>): Promise<T | undefined> {
  try {
    return await work();
  } catch (error) {
    if (codes.includes(errorCodeOf(error) ?? '')) return undefined;
    throw error;
  }
}

/**
 * Prevents an unhandled rejection for a promise that is awaited later, or only by some callers. Code that awaits the
 * promise still receives the error. Do not use it for a promise that is never awaited, because the error would be lost.
 */
export function markHandled(promise: Promise<unknown>): void {
  promise.catch(() => undefined);
}

/**
 * Returns true if the error's message is enough for a user: an OperatingError, or a system error, whose message names
 * the system call and the path.
 */
export function explainsItself(error: unknown): error is Error {
  return error instanceof OperatingError || (error instanceof Error && 'syscall' in error);
}
