/** The NodeName plugin restricts a pod that sets `spec.nodeName` to that node. */
import type { Plugin } from '../../framework/plugin.ts';
import type { Rejection } from '../../framework/rejection.ts';

const rejection: Rejection = { reasons: ["node(s) didn't match the requested node name"], resolvable: false };

export const nodeName: Plugin<string> = {
  name: 'NodeName',
  events: { nodeAdded: ({ spec }, { node }) => spec?.nodeName === node.metadata.name },
  signature: ({ spec }) => spec?.nodeName ?? '',
  preFilter({ spec }) {
    const state = spec?.nodeName ?? '';
    return state === '' ? { outcome: 'skip' } : { outcome: 'filter', state };
  },
  filter: (_pod, nodes, row, wanted) => (nodes.nameOf(row) === wanted ? undefined : rejection),
};
