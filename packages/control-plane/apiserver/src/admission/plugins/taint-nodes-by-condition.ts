/** Taints a new node, so that it gets no pods until the node controller has seen it ready and removed the taint. */
import type { Node } from '@flotilla/api';
import { type AdmissionPlugin, isCreation } from '../plugin.ts';

const notReady = { key: 'node.kubernetes.io/not-ready', effect: 'NoSchedule' } as const;

export const taintNodesByCondition: AdmissionPlugin = {
  name: 'TaintNodesByCondition',
  resources: ['nodes'],
  mutate(attributes) {
    const node = attributes.object as Node;
    const taints = node.spec.taints ?? [];
    const isTainted = taints.some(({ key, effect }) => key === notReady.key && effect === notReady.effect);
    if (!isCreation(attributes) || isTainted) return node;
    return { ...node, spec: { ...node.spec, taints: [...taints, notReady] } } as Node;
  },
};
