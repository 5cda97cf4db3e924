/**
 * The NodeDeclaredFeatures plugin keeps a pod off the nodes whose kubelet is too old for it. Of the features that are on
 * by default, only the restart rule `RestartAllContainers` needs that.
 */
import { type Node, restartAllContainersFeature } from '@flotilla/api';
import type { Plugin } from '../../framework/plugin.ts';
import type { Rejection } from '../../framework/rejection.ts';
import { oncePerSpec } from '../../nodes/lean-pod.ts';

const rejection: Rejection = {
  reasons: ["node(s) didn't match Pod's required features"],
  resolvable: false,
  remedy: 'it needs a kubelet that knows the restart rule RestartAllContainers',
};

const needsFeature = oncePerSpec(({ containers, initContainers = [] }) =>
  [...initContainers, ...containers].some(({ restartPolicyRules = [] }) =>
    restartPolicyRules.some(({ action }) => action === 'RestartAllContainers'),
  ),
);

const hasFeature = ({ status }: Node): boolean =>
  status?.declaredFeatures?.includes(restartAllContainersFeature) ?? false;

export const nodeDeclaredFeatures: Plugin = {
  name: 'NodeDeclaredFeatures',
  events: {
    nodeAdded: (_pod, { node }) => hasFeature(node),
    nodeFeaturesChanged: (_pod, { node }) => hasFeature(node),
  },
  signature: (pod) => String(needsFeature(pod)),
  preFilter: (pod) => (needsFeature(pod) ? { outcome: 'filter', state: undefined } : { outcome: 'skip' }),
  filter: (_pod, nodes, row) => (hasFeature(nodes.node(row)) ? undefined : rejection),
};
