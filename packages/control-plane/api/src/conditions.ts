/** Reads `status.conditions`, which has the same shape in Pods, Nodes and most other kinds. */

interface Condition {
  readonly type?: string | undefined;
  readonly status?: string | undefined;
}

interface WithConditions<C extends Condition> {
  readonly status?: { readonly conditions?: readonly C[] | undefined } | undefined;
}

/**
 * Returns the object's condition of the given type, regardless of its status. Returns undefined if the object or the
 * condition is missing.
 */
export function findCondition<C extends { readonly type?: string | undefined }>(
  object: { readonly status?: { readonly conditions?: readonly C[] | undefined } | undefined } | undefined,
  type: string,
): C | undefined {
  return object?.status?.conditions?.find((condition) => condition.type === type);
}

/** True if the object's Ready condition has the status `True`. A terminating object can still be ready. */
export function isReady(object: WithConditions<Condition> | undefined): boolean {
  return findCondition(object, 'Ready')?.status === 'True';
}
