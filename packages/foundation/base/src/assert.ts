/**
 * Assertions that remain enabled in production. A failed assertion indicates a bug in Flotilla, never invalid input. It
 * must stop the component, so do not catch the error.
 */

/** Thrown when an assertion fails. */
export class AssertionFailure extends Error {
  override readonly name = 'AssertionFailure';
}

/** Throws {@link AssertionFailure} unless `condition` holds. */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw new AssertionFailure(message);
}

/** Marks a branch that the types prove unreachable. */
export function unreachable(value: never): never {
  throw new AssertionFailure(`unreachable value: ${String(value)}`);
}
