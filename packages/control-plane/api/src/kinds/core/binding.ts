/** Bindings: which node a pod is to run on. Such an order is carried out and never stored. */
import { defineKind } from '../../registration/define-kind.ts';
import type { Binding } from '../../object.ts';
import { loadModel } from '../../schema/model-of.ts';

export const bindings = defineKind<Binding>({
  group: '',
  version: 'v1',
  kind: 'Binding',
  plural: 'bindings',
  namespaced: true,
  model: loadModel('core/v1', 'Binding'),
  nameRule: () => [],
  verbs: ['create'],
});
