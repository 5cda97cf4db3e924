/**
 * The HorizontalPodAutoscaler controller. Every 15 seconds it reads an autoscaler's metrics and resizes the target
 * through its `scale` subresource. The scaling history is kept in memory for one leadership term only, so a new leader
 * starts from the target's current replica count.
 */
import {
  type Scale,
  type autoscalingV2,
  findCondition,
  horizontalPodAutoscalers,
  pods,
  scalingBehavior,
} from '@flotilla/api';
import {
  type ServedResource,
  isConflict,
  isLeaderFenced,
  isUnreachable,
  keyOf,
  readScale,
  writeScale,
} from '@flotilla/api-client';
import { errorMessageOf } from '@flotilla/base';
import { qualifiedResourceName } from '../caches/caches.ts';
import { resourceOfKind } from '../caches/every-resource.ts';
import type { ControllerDefinition } from '../framework/controller.ts';
import { type Decision, decisionByBounds, decisionByLoad, zeroCondition } from './decision.ts';
import { createMetricsReader } from './metrics.ts';
import { type Memory, type Round, ableToScale, reportAutoscalerStatus, recordWarning } from './round.ts';
import { type Scaling, extendScalingHistory } from './scaling-rules.ts';
import { collectProposals, selectorProblem } from './selection.ts';
import { createSlots } from './slots.ts';

const periodMs = 15_000;
/** The time that the cache gets to show the condition `ScaledToZero`, before the target is scaled to zero. */
const markedMs = 500;
const concurrentChecks = 5;

export const horizontalPodAutoscalerController: ControllerDefinition = {
  name: 'horizontal-pod-autoscaler-controller',
  eventSource: 'horizontal-pod-autoscaler',
  serviceAccount: 'horizontal-pod-autoscaler',
  // The number of workers is unlimited because `createSlots` below limits how many autoscalers are checked
  // concurrently.
  workers: Infinity,
  reads: [horizontalPodAutoscalers, pods],
  readsEverything: true,
  register(context) {
    const { caches, client, enqueueOn, everyResource } = context;
    const memories = new Map<string, Memory>();
    const inSlot = createSlots(concurrentChecks);
    const pluralOf = (object: autoscalingV2.CrossVersionObjectReference): string => {
      const found = resourceOfKind(everyResource, object);
      if (!found) throw new Error(noMatch(object));
      return qualifiedResourceName(found.type);
    };
    // Ignore changes of the autoscaler's own status: the next check is already scheduled.
    enqueueOn(horizontalPodAutoscalers, (autoscaler, change) => {
      const isSeen = autoscaler.status?.observedGeneration === autoscaler.metadata.generation;
      return isSeen && (change === 'updated' || change === 'outdated') ? [] : [keyOf(autoscaler)];
    });

    return async (key, signal) => {
      if (!caches.of(horizontalPodAutoscalers).get(key)) return void memories.delete(key);
      await inSlot(async (giveWay) => {
        const autoscaler = caches.of(horizontalPodAutoscalers).get(key);
        if (!autoscaler || signal.aborted) return;
        await look({ context, memories, reader: createMetricsReader(client, pluralOf), autoscaler, giveWay, signal });
      });
      return { requeueAfterMs: periodMs };
    };
  },
};

function noMatch({ apiVersion = '', kind }: autoscalingV2.CrossVersionObjectReference): string {
  return `no matches for kind "${kind}" in version "${apiVersion}"`;
}

/** The autoscaler's scale target: its resource type and its current Scale. */
interface Target {
  readonly type: ServedResource;
  readonly scale: Scale;
}

async function look(round: Round): Promise<void> {
  let target: Target;
  try {
    target = await readTarget(round);
  } catch (error) {
    if (isUnreachable(error) || round.signal.aborted) throw error;
    recordWarning(round, 'FailedGetScale', errorMessageOf(error));
    const unable = `the HPA controller was unable to get the target's current scale: ${errorMessageOf(error)}`;
    return await reportAutoscalerStatus(round, { conditions: [ableToScale('False', 'FailedGetScale', unable)] });
  }
  await decide(round, target);
}

async function readTarget({ context, autoscaler, signal }: Round): Promise<Target> {
  const { scaleTargetRef } = autoscaler.spec;
  const found = resourceOfKind(context.everyResource, scaleTargetRef);
  if (!found) throw new Error(`unable to determine resource for scale target reference: ${noMatch(scaleTargetRef)}`);
  const at = { namespace: autoscaler.metadata.namespace, name: scaleTargetRef.name };
  return { type: found.type, scale: await readScale(context.client, found.type, at, { signal }) };
}

async function decide(round: Round, target: Target): Promise<void> {
  const { context, memories, autoscaler } = round;
  const { spec } = autoscaler;
  const nowMs = context.clock.wallMs();
  const current = target.scale.spec?.replicas ?? 0;
  const selector = target.scale.status?.selector ?? '';
  const known = memories.get(keyOf(autoscaler))?.history;
  const history = known ?? extendScalingHistory({ recommendations: [], changes: [] }, { recommended: current }, nowMs);
  memories.set(keyOf(autoscaler), { history, selector });
  const scaling: Scaling = { current, history, behavior: scalingBehavior(spec), nowMs };

  const byBounds = decisionByBounds(autoscaler, current);
  if (byBounds) return await resize(round, target, { ...byBounds, metrics: [] });
  const unselected = selectorProblem(round, selector);
  const proposals = unselected ? [] : await collectProposals(round, target.scale, nowMs);
  const metrics = proposals.flatMap((one) => ('status' in one ? [one.status] : []));
  const decision = unselected ?? decisionByLoad(proposals, spec, scaling);
  if ('problem' in decision) {
    recordWarning(round, 'FailedComputeMetricsReplicas', decision.problem);
    const conditions = [gotScale, ...decision.conditions];
    return await reportAutoscalerStatus(round, { current, desired: current, metrics, conditions });
  }
  const { recommended } = decision;
  memories.set(keyOf(autoscaler), { history: extendScalingHistory(history, { recommended }, nowMs), selector });
  await resize(round, target, { ...decision, metrics });
}

const gotScale = ableToScale(
  'True',
  'SucceededGetScale',
  "the HPA controller was able to get the target's current scale",
);

type Measured = Decision & { readonly metrics: readonly autoscalingV2.MetricStatus[] };

async function resize(round: Round, { type, scale }: Target, decision: Measured): Promise<void> {
  const { context, autoscaler, signal } = round;
  const { replicas, reason, metrics } = decision;
  const current = scale.spec?.replicas ?? 0;
  const conditions = [gotScale, ...decision.conditions];
  if (replicas === current) {
    const isMarkStale = current > 0 && findCondition(autoscaler, 'ScaledToZero')?.status === 'True';
    const all = isMarkStale ? [...conditions, zeroCondition(current)] : conditions;
    return await reportAutoscalerStatus(round, { current, desired: current, metrics, conditions: all });
  }
  // The mark is stored first. If the leader died between the two writes, an unmarked target would stay at zero for ever.
  if (replicas === 0 && findCondition(autoscaler, 'ScaledToZero')?.status !== 'True') {
    await reportAutoscalerStatus(round, {
      current,
      desired: 0,
      metrics,
      conditions: [...conditions, zeroCondition(0)],
    });
    return context.queue.addAfter(keyOf(autoscaler), markedMs);
  }
  const size = `New size: ${replicas}; reason: ${reason}`;
  try {
    await writeScale(context.client, type, { ...scale, spec: { replicas } }, { signal });
  } catch (error) {
    // If the API server was unreachable, the write may still have been applied, so the change counts toward the scaling
    // rate limits.
    if (isUnreachable(error)) rememberChange(round, replicas - current);
    if (isUnreachable(error) || isLeaderFenced(error) || isConflict(error)) throw error;
    recordWarning(round, 'FailedRescale', `${size}; error: ${errorMessageOf(error)}`);
    const unable = `the HPA controller was unable to update the target scale: ${errorMessageOf(error)}`;
    const failed = [...conditions, ableToScale('False', 'FailedUpdateScale', unable)];
    return await reportAutoscalerStatus(round, { current, desired: current, metrics, conditions: failed });
  }
  rememberChange(round, replicas - current);
  context.recorder.record(autoscaler, { type: 'Normal', reason: 'SuccessfulRescale', message: size });
  const done = `the HPA controller was able to update the target scale to ${replicas}`;
  const succeeded = [...conditions, ableToScale('True', 'SucceededRescale', done), zeroCondition(replicas)];
  await reportAutoscalerStatus(round, { current, desired: replicas, metrics, conditions: succeeded, isResized: true });
}

function rememberChange({ context, memories, autoscaler }: Round, changedBy: number): void {
  const key = keyOf(autoscaler);
  const memory = memories.get(key);
  if (!memory) return;
  memories.set(key, {
    ...memory,
    history: extendScalingHistory(memory.history, { changedBy }, context.clock.wallMs()),
  });
}
