/** Matches tolerations against taints, following the rules of core/v1. */
import type { Taint, Toleration } from '../object.ts';

/**
 * Returns true if any of the tolerations matches the taint. An empty effect matches all effects, and an empty key with
 * the operator `Exists` matches all keys. The default operator is `Equal`.
 */
export function tolerates(tolerations: readonly Toleration[], taint: Pick<Taint, 'key' | 'effect' | 'value'>): boolean {
  return tolerations.some(({ key = '', operator = 'Equal', value = '', effect = '' }) => {
    if (effect !== '' && effect !== taint.effect) return false;
    if (key === '') return operator === 'Exists';
    if (key !== taint.key) return false;
    return operator === 'Exists' || value === (taint.value ?? '');
  });
}
