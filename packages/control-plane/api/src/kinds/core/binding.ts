/**
 * Defines the Binding kind, which is a request to assign a pod to a node. The API server carries out the request and
 * never stores the Binding.
 */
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
