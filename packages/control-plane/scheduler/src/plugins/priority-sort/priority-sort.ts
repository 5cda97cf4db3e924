/**
 * The PrioritySort plugin orders the queue by descending `spec.priority`. Among pods of equal priority, the one that
 * has waited longest comes first.
 */
import type { Plugin } from '../../framework/plugin.ts';

export const prioritySort: Plugin = {
  name: 'PrioritySort',
  queueSort: (a, b) => (b.pod.spec?.priority ?? 0) - (a.pod.spec?.priority ?? 0) || a.queuedMs - b.queuedMs,
};
