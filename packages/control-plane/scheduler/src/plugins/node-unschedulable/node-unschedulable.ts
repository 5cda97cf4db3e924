/**
 * The NodeUnschedulable plugin keeps pods off cordoned nodes, unless they tolerate the
 * `node.kubernetes.io/unschedulable` taint.
 */
import { type Pod, tolerates } from '@flotilla/api';
import type { Plugin } from '../../framework/plugin.ts';
import type { Rejection } from '../../framework/rejection.ts';

const rejection: Rejection = { reasons: ['node(s) were unschedulable'], resolvable: false };
const cordon = { key: 'node.kubernetes.io/unschedulable', effect: 'NoSchedule' };

const isWelcome = ({ spec }: Pod): boolean => tolerates(spec?.tolerations ?? [], cordon);

export const nodeUnschedulable: Plugin<boolean> = {
  name: 'NodeUnschedulable',
  events: {
    nodeAdded: (_pod, event) => !event.node.spec?.unschedulable,
    nodeSchedulableChanged: (_pod, event) => !event.node.spec?.unschedulable,
  },
  signature: (pod) => String(isWelcome(pod)),
  preFilter: (pod) => (isWelcome(pod) ? { outcome: 'skip' } : { outcome: 'filter', state: false }),
  filter: (_pod, nodes, row) => (nodes.node(row).spec?.unschedulable === true ? rejection : undefined),
};
