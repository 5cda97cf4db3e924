/** The profiles of a scheduler that answers questions about a snapshot. */
import type { Pod } from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import { OperatingError, seededRandomness } from '@flotilla/base';
import { composeProfile, planProfile } from '../config/compose-profile.ts';
import { defaultConfiguration, readConfiguration } from '../config/configuration.ts';
import type { Profile } from '../framework/profile.ts';
import { type ClusterSnapshot, createReadOnlyContext } from './snapshot.ts';

/** @param file a KubeSchedulerConfiguration; undefined for Kubernetes' defaults. @throws OperatingError `INVALID_OPTIONS` */
export async function loadProfiles(snapshot: ClusterSnapshot, file?: string): Promise<readonly Profile[]> {
  const { profiles, directory } = file === undefined ? defaultConfiguration : await readConfiguration(file);
  const plans = await Promise.all(profiles.map((profile) => planProfile(profile, directory)));
  return plans.map((plan) => composeProfile(plan, createReadOnlyContext(snapshot, seededRandomness(1))));
}

/** The one of `profiles` that schedules the pod. @throws OperatingError `INVALID_OPTIONS` */
export function profileFor<T extends Pick<Profile, 'schedulerName'>>(pod: Pod, profiles: readonly T[]): T {
  const { schedulerName = 'default-scheduler' } = pod.spec;
  const found = profiles.find((profile) => profile.schedulerName === schedulerName);
  if (found) return found;
  throw new OperatingError(
    'INVALID_OPTIONS',
    `${keyOf(pod)}: the pod is for the scheduler ${schedulerName}: name its configuration with --scheduler-config`,
  );
}
