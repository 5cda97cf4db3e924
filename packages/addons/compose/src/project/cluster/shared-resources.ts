/** The volumes and networks that a project has in common with others: what `up` prepares before any service starts, and `down` releases. */
import { type KubeObject, namespaces, persistentVolumeClaims, persistentVolumes, serviceCidrs } from '@flotilla/api';
import type { ResourceType } from '@flotilla/api-client';
import { assert } from '@flotilla/base';
import type { Translation } from '../translation/translate.ts';
import type { Site } from './project-state.ts';
import { joinNetworks, leaveNetworks, releaseSubnets } from './shared-networks.ts';
import { removeUnusedLinks, shareVolume } from './shared-volumes.ts';

interface Preparation {
  /** Waits for an object that is being deleted. */
  readonly createIfAbsent: (type: ResourceType, object: KubeObject) => Promise<void>;
  readonly warn?: ((message: string) => void) | undefined;
}

const types: readonly ResourceType[] = [persistentVolumeClaims, persistentVolumes, serviceCidrs];

/**
 * The project's namespace must exist.
 * @throws OperatingError `COMPOSE_VOLUME_UNSHARED`, `COMPOSE_NETWORK_UNAVAILABLE`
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

/** Releases what no service of the project uses any more. It deletes no data. */
export async function releaseSharedResources(site: Site): Promise<void> {
  await removeUnusedLinks(site);
  await leaveNetworks(site);
  await releaseSubnets(site);
}
