/** Sets standard conditions (`metav1.Condition`) with the controller's clock. */
import { type Condition, timestamp } from '@flotilla/api';

type Known = Partial<Record<'type' | 'status' | 'lastTransitionTime', string | undefined>>;

/** Returns the conditions with one added or replaced. Its `lastTransitionTime` changes only with its status. */
export function withCondition<C extends Known>(
  conditions: readonly C[] | undefined,
  wanted: Omit<Condition, 'lastTransitionTime'>,
  nowMs: number,
): readonly (C | Condition)[] {
  const old = conditions?.find(({ type }) => type === wanted.type);
  const since = old?.status === wanted.status ? old.lastTransitionTime : undefined;
  const condition = { ...wanted, lastTransitionTime: since ?? timestamp(nowMs) };
  return old && conditions
    ? conditions.map((one) => (one === old ? condition : one))
    : [...(conditions ?? []), condition];
}
