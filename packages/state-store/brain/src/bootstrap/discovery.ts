/**
 * The members of a new cluster find each other: through another etcd cluster, where each registers itself and waits for
 * the others, or by the SRV records of a domain. A member that has a data directory knows them already, and needs no
 * discovery.
 */
import type { Clock, Logger } from '@flotilla/base';
import { directoryOwner } from '../log/data-directory.ts';
import type { Files } from '../log/files.ts';
import type { BrainSettings } from '../config/options.ts';
import { discoveryFailed } from './discovery-failure.ts';
import { meetThrough } from './discovery-service.ts';
import { buildMembership, parseInitialCluster } from '../cluster/membership.ts';
import { membersOfDomain } from './srv-records.ts';

export interface DiscoveringOptions {
  readonly files: Files;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * Returns the settings with the discovered members, or unchanged if the flags list the members.
 * @throws OperatingError `DISCOVERY_FAILED`
 */
export async function discoverMembers(
  settings: BrainSettings,
  { files, clock, logger }: DiscoveringOptions,
): Promise<BrainSettings> {
  const { discovery, dataDir, name, initialClusterToken } = settings;
  if (!discovery || settings.forceNewCluster) return settings;
  // The directory says who the member is.
  if (await directoryOwner(files, dataDir)) return { ...settings, initialClusterState: 'existing' };
  const { self } = settings.membership;
  const found =
    discovery.kind === 'domain'
      ? await membersOfDomain(discovery, self)
      : await meetThrough(discovery, self, { clock, logger });
  logger.info('discovered the cluster members', { members: found });
  const problems: string[] = [];
  const initialCluster = parseInitialCluster(found, problems);
  if (problems.length > 0) throw discoveryFailed(`it lists "${found}" as members: ${problems.join('; ')}`);
  if (!initialCluster.has(name)) throw discoveryFailed(`it lists "${found}" as members, but not this one (${name})`);
  return { ...settings, membership: buildMembership({ name, initialCluster, token: initialClusterToken }) };
}
