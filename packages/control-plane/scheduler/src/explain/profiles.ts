/** Builds the scheduler profiles that are used to explain or simulate scheduling on a cluster snapshot. */
import type { Pod } from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import { OperatingError, seededRandomness } from '@flotilla/base';
import { composeProfile, planProfile } from '../config/compose-profile.ts';
import { defaultConfiguration, readConfiguration } from '../config/configuration.ts';
import type { Profile } from '../framework/profile.ts';
import { type ClusterSnapshot, createReadOnlyContext } from './snapshot.ts';

/**
 * Loads the profiles of a scheduler configuration, with plugins that read from `snapshot` and cannot write to the
 * cluster.
 * @param file the path of a KubeSchedulerConfiguration, or undefined for Kubernetes' defaults
 * @throws OperatingError `INVALID_OPTIONS` if the configuration is invalid
 */
export async function loadProfiles(snapshot: ClusterSnapshot, file?: string): Promise<readonly Profile[]> {
  const { profiles, directory } = file === undefined ? defaultConfiguration : await readConfiguration(file);
  const plans = await Promise.all(profiles.map((profile) => planProfile(profile, directory)));
  return plans.map((plan) => composeProfile(plan, createReadOnlyContext(snapshot, seededRandomness(1))));
}

/**
 * Returns the profile whose name matches the pod's `schedulerName`.
 * @throws OperatingError `INVALID_OPTIONS` if no profile matches
 */
export function profileFor<T extends Pick<Profile, 'schedulerName'>>(pod: Pod, profiles: readonly T[]): T {
  const { schedulerName = 'default-scheduler' } = pod.spec;
  const found = profiles.find((profile) => profile.schedulerName === schedulerName);
  if (found) return found;
  throw new OperatingError(
    'INVALID_OPTIONS',
    `${keyOf(pod)}: the pod is for the scheduler ${schedulerName}: name its configuration with --scheduler-config`,
  );
}
