/**
 * The NamespaceLifecycle admission plugin, which rejects the deletion of three system namespaces. Creating an object in
 * a missing or terminating namespace is prevented elsewhere, in the transaction of the create (see
 * `registry/life-guard.ts`).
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
