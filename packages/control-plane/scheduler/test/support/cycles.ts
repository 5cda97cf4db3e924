/**
 * Test helpers that run scheduling cycles on a node table, with plugins whose caches hold the objects that the test
 * supplies.
 */
import type { KubeObject } from '@flotilla/api';
import type { Randomness } from '@flotilla/base';
import {
  Nominations,
  type NodeTable,
  type Profile,
  SchedulingCycles,
  composeProfile,
  createReadOnlyContext,
  defaultProfileConfiguration,
  planProfile,
  buildSnapshot,
} from '@flotilla/scheduler';

const plan = await planProfile(defaultProfileConfiguration, '.');

/** Returns the default profile, with plugin caches that contain `objects`. */
export function standardProfile(objects: readonly KubeObject[], randomness?: Randomness): Profile {
  return composeProfile(plan, createReadOnlyContext(buildSnapshot(objects), randomness));
}

export function cyclesOver(
  nodes: NodeTable,
  input: { readonly profile: Profile; readonly randomness: Randomness; readonly nominations?: Nominations },
): SchedulingCycles {
  return new SchedulingCycles({ nodes, nominations: new Nominations(), ...input });
}
