/**
 * Operating errors: what can go wrong in a healthy program. Each has a stable `code` that callers match
 * on, a message that says what to do, and the `cause` it came from.
 */

/** An error that can happen in a correct program; never a bug. */
export class OperatingError extends Error {
  override readonly name = 'OperatingError';
  readonly code: string;

  constructor(code: string, message: string, options?: { cause?: unknown }) {
    super(message, options);
    this.code = code;
  }
}

/** The message of any thrown value. `JSON.parse` quotes the text around a fault, which may be a credential, so that part is left out. */
export function errorMessageOf(thrown: unknown): string {
  if (thrown instanceof SyntaxError && thrown.message.endsWith(' is not valid JSON')) {
    const character = /^Unexpected token ('.')/su.exec(thrown.message)?.[1];
    return character === undefined ? 'invalid JSON' : `invalid character ${character} in JSON`;
  }
  return thrown instanceof Error ? thrown.message : String(thrown);
}

/** The `code` of a thrown value, if it has one (Node's system errors do). */
export function errorCodeOf(thrown: unknown): string | undefined {
  if (typeof thrown !== 'object' || thrown === null || !('code' in thrown)) return undefined;
  return typeof thrown.code === 'string' ? thrown.code : undefined;
}

/**
 * Prevents an unhandled rejection from a promise that is awaited later, or only by some callers. Whoever awaits it still gets the
 * error. Not for a promise that nobody awaits.
 */
export function markHandled(promise: Promise<unknown>): void {
  promise.catch(() => undefined);
}
