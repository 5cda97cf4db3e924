/** Reads and sets the status conditions of a CustomResourceDefinition. */
import type { CustomResourceDefinition, CustomResourceDefinitionCondition } from '../../object.ts';

type Status = NonNullable<CustomResourceDefinition['status']>;

export function findDefinitionCondition(
  { status }: CustomResourceDefinition,
  type: string,
): CustomResourceDefinitionCondition | undefined {
  return status?.conditions?.find((condition) => condition.type === type);
}

export function isTrue(condition: CustomResourceDefinitionCondition | undefined): boolean {
  return condition?.status === 'True';
}

/**
 * Returns the status with the condition added or replaced. `lastTransitionTime` changes only if the condition's status
 * changes.
 */
export function withCondition(status: Status, condition: CustomResourceDefinitionCondition, now: string): Status {
  const { conditions } = status;
  const old = conditions.find(({ type }) => type === condition.type);
  const lastTransitionTime = old?.status === condition.status ? (old.lastTransitionTime ?? now) : now;
  const { type, status: value, reason, message } = condition;
  const made = { type, status: value, lastTransitionTime, reason, message };
  return { ...status, conditions: old ? conditions.map((one) => (one === old ? made : one)) : [...conditions, made] };
}
