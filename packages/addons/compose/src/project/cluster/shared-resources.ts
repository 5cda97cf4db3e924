/**
 * Manages the volumes and networks that a project shares with other projects. `up` prepares them before any service
 * starts, and `down` releases them.
 */
import { type KubeObject, namespaces, persistentVolumeClaims, persistentVolumes, serviceCidrs } from '@flotilla/api';
import type { ResourceType } from '@flotilla/api-client';
import { assert } from '@flotilla/base';
import type { Translation } from '../translation/translate.ts';
import type { Site } from './project-state.ts';
import { joinNetworks, leaveNetworks, releaseSubnets } from './shared-networks.ts';
import { removeUnusedLinks, shareVolume } from './shared-volumes.ts';

interface Preparation {
  /**
   * Creates an object unless it exists. If an object of that name is being deleted, it waits for the deletion first.
   */
  readonly createIfAbsent: (type: ResourceType, object: KubeObject) => Promise<void>;
  readonly warn?: ((message: string) => void) | undefined;
}

const types: readonly ResourceType[] = [persistentVolumeClaims, persistentVolumes, serviceCidrs];

/**
 * Joins the project's networks and makes its shared volumes available. The project's namespace must already exist.
 * @throws OperatingError `COMPOSE_VOLUME_UNSHARED` if a volume cannot be shared, or `COMPOSE_NETWORK_UNAVAILABLE` if a
 *   network's subnet cannot be reserved
 */
export async function prepareSharedResources(
  { api, namespace }: Site,
  { networks, sharedVolumes }: Translation,
  { createIfAbsent, warn = () => undefined }: Preparation,
): Promise<void> {
  const create = (object: KubeObject): Promise<void> => {
    const type = types.find(({ kind }) => kind === object.kind);
    assert(type !== undefined, 'only claims, volumes and ServiceCIDRs are shared');
    return createIfAbsent(type, object);
  };
  const context = { api, namespace, home: await api.resource(namespaces).get({ name: namespace }), create, warn };
  await joinNetworks(context, networks);
  for (const volume of sharedVolumes) await shareVolume(context, volume);
}

/**
 * Releases the shared volumes, networks and subnets that no service of the project uses any more. It never deletes
 * volume data.
 */
export async function releaseSharedResources(site: Site): Promise<void> {
  await removeUnusedLinks(site);
  await leaveNetworks(site);
  await releaseSubnets(site);
}
