/**
 * Defines a round, which is one check of one HorizontalPodAutoscaler, and the functions that write its status and
 * Events.
 */
import { type autoscalingV2, horizontalPodAutoscalers, sameWhenStored, timestamp } from '@flotilla/api';
import { unlessNotFound } from '@flotilla/api-client';
import type { ControllerContext } from '../framework/controller.ts';
import type { Condition } from './decision.ts';
import type { MetricsReader } from './metrics.ts';
import type { Proposal } from './proposals.ts';
import type { ScalingHistory } from './scaling-rules.ts';
import type { GiveWay } from './slots.ts';

type Autoscaler = autoscalingV2.HorizontalPodAutoscaler;

/** The state that the controller keeps in memory for one autoscaler during a leadership term. */
export interface Memory {
  readonly history: ScalingHistory;
  /**
   * The selector of the pods that the autoscaler scales. It is used to detect two autoscalers that select the same pod.
   */
  readonly selector: string;
}

export interface Round {
  readonly context: ControllerContext;
  readonly memories: Map<string, Memory>;
  readonly reader: MetricsReader;
  readonly autoscaler: Autoscaler;
  readonly giveWay: GiveWay;
  readonly signal: AbortSignal;
}

export function ableToScale(status: 'True' | 'False', reason: string, message: string): Condition {
  return { type: 'AbleToScale', status, reason, message };
}

export function recordWarning({ context, autoscaler }: Round, reason: string, message: string): void {
  context.recorder.record(autoscaler, { type: 'Warning', reason, message });
}

export interface Report {
  readonly current?: number;
  readonly desired?: number;
  readonly metrics?: readonly Proposal['status'][];
  /** The conditions to set. If several have the same type, the last one wins. */
  readonly conditions: readonly Condition[];
  readonly isResized?: boolean;
}

export async function reportAutoscalerStatus(
  round: Round,
  { conditions, isResized = false, ...found }: Report,
): Promise<void> {
  const { context, autoscaler, signal } = round;
  const { status } = autoscaler;
  const now = timestamp(context.clock.wallMs());
  const known = new Map((status?.conditions ?? []).map((one) => [one.type, one]));
  for (const one of conditions) {
    const old = status?.conditions?.find(({ type }) => type === one.type);
    const lastTransitionTime = old?.status === one.status ? old.lastTransitionTime : now;
    known.set(one.type, { ...one, lastTransitionTime });
  }
  const reported: Autoscaler = {
    ...autoscaler,
    status: {
      ...status,
      observedGeneration: autoscaler.metadata.generation,
      currentReplicas: found.current ?? status?.currentReplicas,
      desiredReplicas: found.desired ?? status?.desiredReplicas ?? 0,
      currentMetrics: found.metrics ?? status?.currentMetrics ?? [],
      conditions: [...known.values()],
      ...(isResized && { lastScaleTime: now }),
    },
  };
  if (sameWhenStored(horizontalPodAutoscalers, reported, autoscaler)) return;
  await unlessNotFound(context.client.resource(horizontalPodAutoscalers).updateStatus(reported, { signal }));
}
