/** Enabling the add-on and removing a child, as the parent's administrator does them. */
import { apiServiceName, apiServices, findAvailableCondition } from '@flotilla/api';
import { type ApiClient, setAddons, unlessNotFound } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import { type ManagedCluster, managedClusters, registrationRequests } from '../clusters/kinds.ts';
import { hubApis, parentAddon, proxiesApi, requestName } from '../clusters/names.ts';
import { pollUntil } from '../clusters/poll.ts';

/** Resolves when children can join. @throws OperatingError `TIMEOUT` */
export async function enableParent(admin: ApiClient, signal?: AbortSignal, timeoutMs?: number): Promise<void> {
  await setAddons(admin, [parentAddon], 'enabled');
  for (const name of hubApis.map(apiServiceName)) {
    const isAvailable = async () => {
      const api = await unlessNotFound(admin.resource(apiServices).get({ name }));
      return api && findAvailableCondition(api)?.status === 'True';
    };
    await pollUntil(`the ${parentAddon} add-on to start: see \`flotilla status\``, isAvailable, { signal, timeoutMs });
  }
}

/** Needs no rights. @throws OperatingError `ADDON_DISABLED` */
export async function checkParent({ transport }: ApiClient): Promise<void> {
  if (await unlessNotFound(transport.get({ ...proxiesApi, resource: '' }, {}))) return;
  throw new OperatingError(
    'ADDON_DISABLED',
    `the ${parentAddon} add-on is disabled: \`flotilla clusters invite\` enables it`,
  );
}

/** Sorted by name. Empty if the add-on has never been enabled. */
export async function listChildren(client: ApiClient): Promise<readonly ManagedCluster[]> {
  const list = await unlessNotFound(client.resource(managedClusters).list());
  return list?.items.toSorted((a, b) => a.metadata.name.localeCompare(b.metadata.name, 'en', { numeric: true })) ?? [];
}

/** @throws OperatingError `CLUSTER_NOT_FOUND` */
export async function findChild(client: ApiClient, name: string): Promise<ManagedCluster> {
  const found = (await listChildren(client)).find(({ metadata }) => metadata.name === name);
  if (found) return found;
  throw new OperatingError('CLUSTER_NOT_FOUND', `there is no child ${name}: see \`flotilla clusters list\``);
}

/** Resolves when the child's credential is revoked. @throws OperatingError `CLUSTER_NOT_FOUND`, `TIMEOUT` */
export async function removeChild(
  admin: ApiClient,
  name: string,
  signal?: AbortSignal,
  timeoutMs?: number,
): Promise<void> {
  const { metadata, spec } = await findChild(admin, name);
  await admin.resource(managedClusters).delete(metadata);
  const request = { name: requestName(spec.clusterId) };
  const isGone = async () => !(await unlessNotFound(admin.resource(registrationRequests).get(request)));
  await pollUntil(`the ${parentAddon} add-on to revoke the credential: see \`flotilla status\``, isGone, {
    signal,
    timeoutMs,
  });
}
