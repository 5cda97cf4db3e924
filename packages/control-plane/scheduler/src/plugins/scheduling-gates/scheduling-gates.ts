/** The SchedulingGates plugin keeps a pod out of the active queue until all of its scheduling gates are removed. */
import type { Plugin } from '../../framework/plugin.ts';

export const schedulingGates: Plugin = {
  name: 'SchedulingGates',
  preEnqueue({ spec }) {
    const gates = (spec?.schedulingGates ?? []).map(({ name }) => name);
    if (gates.length === 0) return undefined;
    return { reasons: [`waiting for scheduling gates: [${gates.join(' ')}]`], resolvable: false };
  },
};
