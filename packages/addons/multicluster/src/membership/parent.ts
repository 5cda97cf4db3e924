/**
 * This file has the operations of a parent cluster's administrator: enabling the add-on, and listing and removing child
 * clusters.
 */
import { type APIService, apiServiceName, apiServices, findAvailableCondition } from '@flotilla/api';
import { type ApiClient, setAddons, unlessNotFound, awaitCondition } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import { type ManagedCluster, managedClusters, registrationRequests } from '../clusters/kinds.ts';
import { hubApis, parentAddon, proxiesApi, requestName } from '../clusters/names.ts';

const timedOut = (step: string): OperatingError =>
  new OperatingError('TIMEOUT', `timed out waiting for the ${parentAddon} add-on to ${step}: see \`flotilla status\``);

/**
 * Enables the multicluster add-on, and waits until its APIs are available so that child clusters can join.
 * @throws OperatingError `TIMEOUT` if the add-on does not start in time
 */
export async function enableParent(admin: ApiClient, signal?: AbortSignal, timeoutMs = 120_000): Promise<void> {
  await setAddons(admin, [parentAddon], 'enabled');
  for (const name of hubApis.map(apiServiceName)) {
    const isAvailable = (api?: APIService) => api && findAvailableCondition(api)?.status === 'True';
    if (!(await awaitCondition(admin, apiServices, isAvailable, { name, signal, timeoutMs }))) throw timedOut('start');
  }
}

/**
 * Checks that the multicluster add-on is enabled in a cluster. The check needs no RBAC permissions.
 * @throws OperatingError `ADDON_DISABLED` if the add-on is not enabled
 */
export async function checkParent({ transport }: ApiClient): Promise<void> {
  if (await unlessNotFound(transport.get({ ...proxiesApi, resource: '' }, {}))) return;
  throw new OperatingError(
    'ADDON_DISABLED',
    `the ${parentAddon} add-on is disabled: \`flotilla clusters invite\` enables it`,
  );
}

/**
 * Returns the ManagedClusters of all child clusters, sorted by name. The list is empty if the add-on has never been
 * enabled.
 */
export async function listChildren(client: ApiClient): Promise<readonly ManagedCluster[]> {
  const list = await unlessNotFound(client.resource(managedClusters).list());
  return list?.items.toSorted((a, b) => a.metadata.name.localeCompare(b.metadata.name, 'en', { numeric: true })) ?? [];
}

/**
 * Returns the ManagedCluster of the child cluster with this name.
 * @throws OperatingError `CLUSTER_NOT_FOUND` if there is no such child
 */
export async function findChild(client: ApiClient, name: string): Promise<ManagedCluster> {
  const found = (await listChildren(client)).find(({ metadata }) => metadata.name === name);
  if (found) return found;
  throw new OperatingError('CLUSTER_NOT_FOUND', `there is no child ${name}: see \`flotilla clusters list\``);
}

/**
 * Removes a child cluster from the parent, and waits until the child's credential is revoked.
 * @throws OperatingError `CLUSTER_NOT_FOUND` if there is no such child, or `TIMEOUT` if the credential is not revoked
 *   in time
 */
export async function removeChild(
  admin: ApiClient,
  name: string,
  signal?: AbortSignal,
  timeoutMs = 120_000,
): Promise<void> {
  const { metadata, spec } = await findChild(admin, name);
  await admin.resource(managedClusters).delete(metadata);
  const request = { name: requestName(spec.clusterId), signal, timeoutMs };
  if (!(await awaitCondition(admin, registrationRequests, (one) => !one, request)))
    throw timedOut('revoke the credential');
}
