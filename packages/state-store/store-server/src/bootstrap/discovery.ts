/**
 * Discovers the members of a new cluster, either through another etcd cluster, where each member registers and waits
 * for the rest, or from the DNS SRV records of a domain. A member that already has a data directory skips discovery,
 * because its data lists the members.
 */
import type { Clock, Logger } from '@flotilla/base';
import { directoryOwner } from '../log/data-directory.ts';
import type { Files } from '../log/files.ts';
import type { StoreSettings } from '../config/options.ts';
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
 * Discovers the cluster's members, and returns the settings with those members filled in. If the command-line flags
 * already list the members, the settings are returned unchanged.
 * @throws OperatingError `DISCOVERY_FAILED`
 */
export async function discoverMembers(
  settings: StoreSettings,
  { files, clock, logger }: DiscoveringOptions,
): Promise<StoreSettings> {
  const { discovery, dataDir, name, initialClusterToken } = settings;
  if (!discovery || settings.forceNewCluster) return settings;
  // An existing data directory already records this member's identity, so discovery is not needed.
  if (await directoryOwner(files, dataDir)) return settings;
  const { self } = settings.membership;
  const found =
    discovery.kind === 'domain'
      ? await membersOfDomain(discovery, self)
      : await meetThrough(discovery, self, { clock, logger });
  logger.info('discovered the cluster members', { members: found });
  const problems: string[] = [];
  const initialCluster = parseInitialCluster(found, problems);
  if (problems.length > 0)
    throw discoveryFailed(`the discovered member list "${found}" is invalid: ${problems.join('; ')}`);
  if (!initialCluster.has(name))
    throw discoveryFailed(`the discovered member list "${found}" does not include this member (${name})`);
  return { ...settings, membership: buildMembership({ name, initialCluster, token: initialClusterToken }) };
}
