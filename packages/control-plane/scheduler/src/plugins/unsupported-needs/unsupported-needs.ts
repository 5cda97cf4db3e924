/**
 * The UnsupportedNeeds plugin rejects pods that use features that this scheduler lacks: resource claims (dynamic
 * resource allocation) and scheduling groups. Such a pod stays pending with a message that names the feature.
 */
import type { Pod } from '@flotilla/api';
import type { Plugin } from '../../framework/plugin.ts';

function unsupportedNeed({ spec }: Pod): string | undefined {
  if ((spec.resourceClaims ?? []).length > 0)
    return 'dynamic resource allocation (resourceClaims) is not supported by this scheduler';
  if (spec.schedulingGroup !== undefined) return 'scheduling groups are not supported by this scheduler';
  return undefined;
}

export const unsupportedNeeds: Plugin = {
  name: 'UnsupportedNeeds',
  // No cluster event can make a pod that uses an unsupported feature schedulable.
  events: {},
  preFilter(pod) {
    const need = unsupportedNeed(pod);
    if (need === undefined) return { outcome: 'skip' };
    return { outcome: 'reject', rejection: { reasons: [need], resolvable: false } };
  },
};
