/**
 * Creates the allow list for the `externalIPs` of Services. Earlier Flotilla versions served every external IP. So the
 * initial list of an upgraded cluster lets each namespace keep the addresses that its Services already use. In a new
 * cluster, the initial list is empty.
 */
import {
  type Annotation,
  type Service,
  configMaps,
  externalIpAllowList,
  namespaces,
  requestedExternalIps,
  services,
} from '@flotilla/api';
import { type ApiClient, isAlreadyExists, unlessNotFound } from '@flotilla/api-client';
import type { Logger } from '@flotilla/base';

/**
 * The annotation that is set on the allow list's namespace once the initial list has been created. It ensures that a
 * deleted list is recreated empty, instead of allowing all addresses that tenants have requested since.
 */
const importedAnnotation = 'flotilla.dev/external-ips-imported' satisfies Annotation<{
  on: 'Namespace';
  value: 'boolean';
  writer: 'administrator';
  isPublic: false;
}>;

/**
 * Creates the allow list for `externalIPs` if it does not exist. It is idempotent, and several servers may call it
 * concurrently.
 */
export async function ensureExternalIpList(api: ApiClient, logger: Logger, signal?: AbortSignal): Promise<void> {
  const home = { name: externalIpAllowList.namespace };
  const { metadata } = await api.resource(namespaces).get(home, { signal });
  const isFirst = metadata.annotations?.[importedAnnotation] === undefined;
  if (!(await unlessNotFound(api.resource(configMaps).get(externalIpAllowList, { signal })))) {
    const data = isFirst ? addressesByNamespace((await api.resource(services).list({ signal })).items) : {};
    await api
      .resource(configMaps)
      .create({ apiVersion: 'v1', kind: 'ConfigMap', metadata: externalIpAllowList, data }, { signal })
      .catch((error: unknown) => {
        if (!isAlreadyExists(error)) throw error;
      });
    if (Object.keys(data).length > 0) {
      logger.warn('the externalIPs that Services had before the upgrade were allowed; review them', {
        configMap: `${externalIpAllowList.namespace}/${externalIpAllowList.name}`,
        namespaces: Object.keys(data).join(),
      });
    }
  }
  if (!isFirst) return;
  const body = { metadata: { annotations: { [importedAnnotation]: 'true' } } };
  await api.resource(namespaces).patch(home, { type: 'application/merge-patch+json', body }, { signal });
}

function addressesByNamespace(all: readonly Service[]): Record<string, string> {
  const found = new Map<string, Set<string>>();
  for (const service of all) {
    const { namespace = '' } = service.metadata;
    for (const address of requestedExternalIps(service))
      found.set(namespace, (found.get(namespace) ?? new Set<string>()).add(address));
  }
  return Object.fromEntries([...found].map(([namespace, addresses]) => [namespace, [...addresses].join(', ')]));
}
