/**
 * Raft's assertions, which are enabled in production. The package has its own because it imports only types from other
 * packages. A failed assertion means a bug, or a disk that lost acknowledged data. The member must stop, so do not
 * catch the error.
 */

/** Thrown when an invariant of the algorithm does not hold. */
export class InvariantFailure extends Error {
  override readonly name = 'InvariantFailure';
}

/** Throws {@link InvariantFailure} unless `condition` holds. */
export function invariant(condition: boolean, message: string): asserts condition {
  if (!condition) throw new InvariantFailure(`raft: ${message}`);
}
