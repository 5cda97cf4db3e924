/**
 * The root CA publisher. It maintains the ConfigMap `kube-root-ca.crt` in every namespace, which pods use to verify the
 * API server.
 */
import { type ConfigMap, configMaps, deepEqual, namespaces } from '@flotilla/api';
import { isAlreadyExists, isNamespaceTerminating, isNotFound } from '@flotilla/api-client';
import type { ControllerDefinition } from '../framework/controller.ts';

const name = 'kube-root-ca.crt';

export const rootCaPublisher: ControllerDefinition = {
  name: 'root-ca-certificate-publisher-controller',
  serviceAccount: 'root-ca-cert-publisher',
  workers: 2,
  reads: [namespaces, configMaps],
  register({ caches, client, settings, enqueueOn }) {
    const { rootCa } = settings;
    enqueueOn(namespaces, ({ metadata }, change) => (change === 'deleted' ? [] : [metadata.name]));
    enqueueOn(configMaps, ({ metadata }) => (metadata.name === name ? [metadata.namespace ?? ''] : []));
    return async (namespace, signal) => {
      const owner = caches.of(namespaces).get(namespace);
      if (rootCa === undefined || !owner || owner.metadata.deletionTimestamp !== undefined) return undefined;
      const data = { 'ca.crt': rootCa };
      const present = caches.of(configMaps).get(`${namespace}/${name}`);
      if (present && deepEqual(present.data, data)) return undefined;
      const wanted: ConfigMap = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { namespace, name }, data };
      try {
        if (present) await client.resource(configMaps).update({ ...present, data }, { signal });
        else await client.resource(configMaps).create(wanted, { signal });
      } catch (error) {
        // These errors are expected: another client created or deleted the ConfigMap first, or the namespace is being
        // deleted.
        if (!isAlreadyExists(error) && !isNamespaceTerminating(error) && !isNotFound(error)) throw error;
      }
      return undefined;
    };
  },
};
