/**
 * Maintains the condition `Unused` of a bound PersistentVolumeClaim. Its `lastTransitionTime` tells since when no
 * unfinished pod has referred to the claim.
 */
import {
  type PersistentVolumeClaim,
  findCondition,
  isFinished,
  isTerminating,
  persistentVolumeClaims,
  pods,
} from '@flotilla/api';
import { keyOf, unlessNotFound } from '@flotilla/api-client';
import { withCondition } from '../framework/conditions.ts';
import type { ControllerContext } from '../framework/controller.ts';
import { byClaim } from './claims-of-pod.ts';

const type = 'Unused';
const used = { type, status: 'False', reason: 'PodUsingPVC', message: 'A pod is currently referencing this PVC' };
const unused = {
  type,
  status: 'True',
  reason: 'NoPodsUsingPVC',
  message: 'No pods are currently referencing this PVC',
};

export async function updateUnusedCondition(
  { caches, client, clock }: ControllerContext,
  claim: PersistentVolumeClaim,
  signal: AbortSignal,
): Promise<void> {
  if (claim.status?.phase !== 'Bound' || isTerminating(claim)) return;
  const wanted = caches.of(pods).find(byClaim, keyOf(claim)).every(isFinished) ? unused : used;
  if (findCondition(claim, type)?.status === wanted.status) return;
  const status = { ...claim.status, conditions: withCondition(claim.status.conditions, wanted, clock.wallMs()) };
  await unlessNotFound(client.resource(persistentVolumeClaims).updateStatus({ ...claim, status }, { signal }));
}
