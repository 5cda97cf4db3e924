/**
 * Rejects the deletion of three system namespaces. (Creating objects in an absent or terminating namespace is prevented by
 * the creating transaction: see `registry/life-guard.ts`.)
 */
import { forbidden } from '@flotilla/api';
import type { AdmissionPlugin } from '../plugin.ts';

const immortal = new Set(['default', 'kube-system', 'kube-public']);

export const namespaceLifecycle: AdmissionPlugin = {
  name: 'NamespaceLifecycle',
  resources: ['namespaces'],
  validate({ operation, resource, name }) {
    if (operation === 'DELETE' && immortal.has(name))
      throw forbidden(resource, name, 'this namespace may not be deleted');
  },
};
