/**
 * Finds the pods that an autoscaler scales, validates their selector, and collects the replica count that each metric
 * proposes.
 */
import {
  type Pod,
  type Scale,
  horizontalPodAutoscalers,
  matchesLabels,
  parseLabelSelector,
  parseQuantity,
} from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import { createPacer } from '@flotilla/base';
import { selectedPods } from '../pod/indexes.ts';
import type { Undecided } from './decision.ts';
import { type Proposal, type Unmeasured, proposeReplicas } from './proposals.ts';
import { type Round, recordWarning } from './round.ts';

const defaultTolerance = '0.1';

function selectedBy(selector: string, candidates: readonly Pod[]): readonly Pod[] {
  const requirements = parseLabelSelector(selector);
  return candidates.filter(({ metadata }) => matchesLabels(requirements, metadata.labels));
}

export async function collectProposals(
  round: Round,
  { spec, status }: Scale,
  nowMs: number,
): Promise<readonly (Proposal | Unmeasured)[]> {
  const { context, reader, autoscaler, giveWay, signal } = round;
  const { namespace = '' } = autoscaler.metadata;
  const { metrics = [], behavior } = autoscaler.spec;
  const { selector = '', replicas: present = 0 } = status ?? {};
  const shareOf = (tolerance = defaultTolerance): number => Number(parseQuantity(tolerance).nanos) / 1e9;
  const scaled = {
    reader,
    namespace,
    selector,
    pods: selectedPods(context.caches, namespace, parseLabelSelector(selector)),
    current: spec?.replicas ?? 0,
    present,
    tolerance: { up: shareOf(behavior?.scaleUp?.tolerance), down: shareOf(behavior?.scaleDown?.tolerance) },
    nowMs,
  };
  const pace = createPacer(context.clock);
  const proposals: (Proposal | Unmeasured)[] = [];
  for (const metric of metrics) {
    if (proposals.length > 0) await pace().then(giveWay);
    proposals.push(await proposeReplicas(metric, scaled, signal));
  }
  for (const one of proposals) if ('message' in one) recordWarning(round, one.reason, one.message);
  return proposals;
}

/**
 * Returns a problem if the scale target's selector is empty, or matches pods that another autoscaler also scales.
 * Without a selector the pods cannot be measured, and shared pods would be scaled by both autoscalers.
 */
export function selectorProblem(round: Round, selector: string): Undecided | undefined {
  const { memories, autoscaler, context } = round;
  const { namespace } = autoscaler.metadata;
  if (selector === '') {
    recordWarning(round, 'SelectorRequired', 'selector is required');
    return inactive('InvalidSelector', "the HPA target's scale is missing a selector");
  }
  const own = selectedPods(context.caches, namespace, parseLabelSelector(selector));
  const others = context.caches.of(horizontalPodAutoscalers).inNamespace(namespace).map(keyOf);
  const rivals = others.filter((key) => {
    const theirs = memories.get(key)?.selector ?? '';
    return key !== keyOf(autoscaler) && theirs !== '' && selectedBy(theirs, own).length > 0;
  });
  if (rivals.length === 0) return undefined;
  const all = [keyOf(autoscaler), ...rivals].sort().join(' ');
  const message = `pods by selector ${selector} are controlled by multiple HPAs: [${all}]`;
  recordWarning(round, 'AmbiguousSelector', message);
  return inactive('AmbiguousSelector', message);
}

function inactive(reason: string, message: string): Undecided {
  return { problem: message, conditions: [{ type: 'ScalingActive', status: 'False', reason, message }] };
}
