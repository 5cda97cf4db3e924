/** UnsupportedNeeds: a pod that asks for devices by claims, or to be scheduled as part of a group, waits and says why. */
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
  // No cluster event can help such a pod.
  events: {},
  preFilter(pod) {
    const need = unsupportedNeed(pod);
    if (need === undefined) return { outcome: 'skip' };
    return { outcome: 'reject', rejection: { reasons: [need], resolvable: false } };
  },
};
