/**
 * The ServiceAccount controller. It creates the `default` ServiceAccount in every namespace, for pods that do not
 * specify one.
 */
import { namespaces, serviceAccounts } from '@flotilla/api';
import { isAlreadyExists, isNamespaceTerminating, isNotFound } from '@flotilla/api-client';
import type { ControllerDefinition } from '../framework/controller.ts';

const name = 'default';

export const serviceAccountController: ControllerDefinition = {
  name: 'serviceaccount-controller',
  serviceAccount: 'service-account-controller',
  workers: 2,
  reads: [namespaces, serviceAccounts],
  register({ caches, client, enqueueOn }) {
    enqueueOn(namespaces, ({ metadata }, change) => (change === 'deleted' ? [] : [metadata.name]));
    enqueueOn(serviceAccounts, ({ metadata }, change) => {
      return change === 'deleted' && metadata.name === name ? [metadata.namespace ?? ''] : [];
    });
    return async (namespace, signal) => {
      const owner = caches.of(namespaces).get(namespace);
      if (!owner || owner.metadata.deletionTimestamp !== undefined) return undefined;
      if (caches.of(serviceAccounts).get(`${namespace}/${name}`)) return undefined;
      try {
        const account = { apiVersion: 'v1', kind: 'ServiceAccount', metadata: { namespace, name } };
        await client.resource(serviceAccounts).create(account, { signal });
      } catch (error) {
        // These errors are expected: another client created the ServiceAccount first, or the namespace is being
        // deleted.
        if (!isAlreadyExists(error) && !isNamespaceTerminating(error) && !isNotFound(error)) throw error;
      }
      return undefined;
    };
  },
};
