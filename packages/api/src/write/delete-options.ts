/** The options of a delete: which ones are refused, and what they ask for. */
import { invalid, notSupported } from '../field-error.ts';
import type { DeleteOptions } from '../object.ts';
import { invalidObject } from '../status.ts';

const policies = ['Foreground', 'Background', 'Orphan'];

/** A misspelt dry run must not delete. @throws ApiError Invalid. */
export function checkDeleteOptions({ propagationPolicy: policy, orphanDependents, dryRun = [] }: DeleteOptions): void {
  const errors = [
    ...(policy !== undefined && orphanDependents !== undefined
      ? [invalid('propagationPolicy', policy, 'orphanDependents and deletionPropagation cannot be both set')]
      : []),
    ...(policy === undefined || policies.includes(policy)
      ? []
      : [notSupported('propagationPolicy', policy, [...policies, 'nil'])]),
    ...(dryRun.every((value) => value === 'All') ? [] : [notSupported('dryRun', dryRun, ['All'])]),
  ];
  if (errors.length > 0) throw invalidObject({ group: 'meta.k8s.io', kind: 'DeleteOptions' }, '', errors);
}

/** Returns the propagation policy that the options ask for, in their new or their old form. */
export function askedPropagation({ propagationPolicy, orphanDependents }: DeleteOptions): string | undefined {
  if (orphanDependents === undefined) return propagationPolicy;
  return orphanDependents ? 'Orphan' : 'Background';
}
