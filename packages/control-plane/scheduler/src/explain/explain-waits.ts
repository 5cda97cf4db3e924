/** Explains the pods that the scheduler holds back without an attempt, and that therefore have no reason in their status. */
import { type Pod, pods as podKind } from '@flotilla/api';
import { isWaitingSilently } from '@flotilla/api/explanations';
import type { ApiClient } from '@flotilla/api-client';
import { type Profile, gateOf } from '../framework/profile.ts';
import { groupKeyOf } from '../nodes/group-table.ts';
import { explainGroup } from './explain-group.ts';
import { explainPod } from './explain-pod.ts';
import { loadProfiles } from './profiles.ts';
import { type ClusterSnapshot, buildNodeTable, objectsOf, readSnapshot } from './snapshot.ts';

/** Each PodGroup costs a table of all nodes, so only this many are explained. */
const maxGroups = 20;

/**
 * Returns the reasons by the pods' UIDs. A pod of another scheduler has none, and neither has one that is about to be
 * scheduled.
 * @throws ApiError if the caller may not list what the scheduler reads
 */
export async function explainWaits(client: ApiClient, signal: AbortSignal): Promise<ReadonlyMap<string, string>> {
  const snapshot = await readSnapshot(client, signal);
  const profiles = await loadProfiles(snapshot);
  const groups = new Map<string, string | undefined>();
  const explain = (pod: Pod, profile: Profile): string | undefined => {
    const [gate, group] = [gateOf(pod, profile), groupKeyOf(pod)];
    if (gate !== undefined || group === undefined) return gate;
    if (!groups.has(group) && groups.size < maxGroups) groups.set(group, explainMember(pod, snapshot, profile));
    return groups.get(group);
  };
  const reasons = new Map<string, string>();
  for (const pod of objectsOf(snapshot, podKind).filter(isWaitingSilently)) {
    const profile = profiles.find(({ schedulerName }) => schedulerName === (pod.spec.schedulerName ?? schedulerName));
    const reason = profile && explain(pod, profile);
    if (reason !== undefined) reasons.set(pod.metadata.uid ?? '', reason);
  }
  return reasons;
}

/** If the pod's group does not exist, every node gives that as its reason. */
function explainMember(pod: Pod, snapshot: ClusterSnapshot, profile: Profile): string | undefined {
  const ofGroup = explainGroup(pod, snapshot, profile);
  const [best] = ofGroup === undefined ? explainPod(pod, buildNodeTable(snapshot), profile) : [];
  return best?.outcome === 'rejects' ? best.rejection.rejection.reasons.join(', ') : ofGroup;
}
