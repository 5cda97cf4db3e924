/**
 * The disruption controller, which writes to each PodDisruptionBudget's status how many of its pods may be evicted now.
 * Each eviction decrements that number. An evicted pod is then counted as disrupted, but for at most two minutes if it
 * is not actually deleted.
 */
import {
  type KubeObject,
  type Pod,
  type PodDisruptionBudget,
  type PodDisruptionBudgetStatus,
  controllerOf,
  deployments,
  isReady,
  isTerminating,
  matchesLabels,
  podDisruptionBudgets,
  pods,
  replicaSets,
  compileLabelSelector,
  sameWhenStored,
  scaledValue,
  timestamp,
} from '@flotilla/api';
import { isUnreachable, keyOf, unlessNotFound } from '@flotilla/api-client';
import { errorMessageOf } from '@flotilla/base';
import type { CachedResource } from '../caches/every-resource.ts';
import type { Index } from '../caches/caches.ts';
import type { ControllerContext, ControllerDefinition } from '../framework/controller.ts';
import { labelValues, requiredLabels, selectedPods } from '../pod/indexes.ts';
import { expectedPods } from './expected-pods.ts';

const evictionTakesMs = 120_000;
const noStatus: PodDisruptionBudgetStatus = {
  disruptionsAllowed: 0,
  currentHealthy: 0,
  desiredHealthy: 0,
  expectedPods: 0,
};

const anyLabelIn = (namespace = ''): string => namespace;
/**
 * Indexes PodDisruptionBudgets by one label that their selector requires, or by namespace if the selector requires no
 * specific label.
 */
const bySelector: Index<PodDisruptionBudget> = {
  name: 'selector',
  valuesOf: ({ metadata: { namespace }, spec }) => [
    requiredLabels(namespace, compileLabelSelector(spec.selector)).at(-1) ?? anyLabelIn(namespace),
  ],
};

export const disruptionController: ControllerDefinition = {
  name: 'disruption-controller',
  eventSource: 'controllermanager',
  serviceAccount: 'disruption-controller',
  workers: 2,
  reads: [podDisruptionBudgets, pods, replicaSets, deployments],
  readsEverything: true,
  register(context) {
    const { atEnd, caches, clock, enqueueOn, everyResource, queue } = context;
    const budgetsBeside = ({ metadata }: KubeObject): readonly PodDisruptionBudget[] =>
      caches.of(podDisruptionBudgets).inNamespace(metadata.namespace);
    enqueueOn(podDisruptionBudgets, (budget) => [keyOf(budget)]);
    enqueueOn(pods, ({ metadata: { namespace, labels } }) => {
      const budgets = caches.of(podDisruptionBudgets);
      if (budgets.size === 0) return [];
      return [anyLabelIn(namespace), ...labelValues(namespace, labels)]
        .flatMap((label) => budgets.find(bySelector, label))
        .filter(({ spec }) => matchesLabels(compileLabelSelector(spec.selector), labels))
        .map(keyOf);
    });
    // Every resource with a scale subresource is watched, because a budget's percentage depends on the replicas of the
    // pods' owner, which can change without any pod changing.
    const followSizes = ({ cache }: CachedResource): (() => void) => {
      const enqueue = (owner: KubeObject): void => {
        for (const budget of budgetsBeside(owner)) queue.add(keyOf(budget));
      };
      const updated = (old: KubeObject, owner: KubeObject): void => {
        if (old.metadata.generation !== owner.metadata.generation) enqueue(owner);
      };
      return cache.onChange({ added: enqueue, updated, deleted: enqueue });
    };
    atEnd(
      everyResource.onServed((resource) =>
        resource.type.subresources.includes('scale') ? followSizes(resource) : undefined,
      ),
    );

    return async (key, signal) => {
      const budget = caches.of(podDisruptionBudgets).get(key);
      if (!budget) return undefined;
      const selector = compileLabelSelector(budget.spec.selector);
      const selected = selectedPods(caches, budget.metadata.namespace, selector);
      if (selected.length === 0) {
        context.recorder.record(budget, { type: 'Normal', reason: 'NoPods', message: 'No matching pods found' });
      }
      const nowMs = clock.wallMs();
      const disrupted = stillDisrupted(budget, selected, nowMs);
      const counts = await countsOf(context, { budget, selected, disrupted }, signal);
      await writeStatus(context, budget, { counts, disrupted, nowMs }, signal);
      const expiries = Object.values(disrupted).map((since) => Date.parse(since) + evictionTakesMs - nowMs);
      return expiries.length === 0 ? undefined : { requeueAfterMs: Math.max(1000, Math.min(...expiries)) };
    };
  },
};

type Disrupted = Readonly<Record<string, string>>;

/**
 * Returns the entries of `status.disruptedPods` that still apply: the pod exists, is not terminating, and was evicted
 * less than two minutes ago.
 */
function stillDisrupted({ status }: PodDisruptionBudget, selected: readonly Pod[], nowMs: number): Disrupted {
  if (!status?.disruptedPods) return {};
  const byName = new Map(selected.map((pod) => [pod.metadata.name, pod]));
  const entries = Object.entries(status.disruptedPods).filter(([name, since]) => {
    const pod = byName.get(name);
    return pod && !isTerminating(pod) && Date.parse(since) + evictionTakesMs > nowMs;
  });
  return Object.fromEntries(entries);
}

interface Selection {
  readonly budget: PodDisruptionBudget;
  readonly selected: readonly Pod[];
  readonly disrupted: Disrupted;
}

type Counts = Pick<PodDisruptionBudgetStatus, 'currentHealthy' | 'desiredHealthy' | 'expectedPods'> | Error;

/**
 * Computes the healthy, desired and expected pod counts of a PodDisruptionBudget. Returns an Error with the reason if
 * the expected pods cannot be determined.
 */
async function countsOf(
  context: ControllerContext,
  { budget, selected, disrupted }: Selection,
  signal: AbortSignal,
): Promise<Counts> {
  const { minAvailable, maxUnavailable } = budget.spec;
  const currentHealthy = selected.filter(
    (pod) => isReady(pod) && !isTerminating(pod) && !Object.hasOwn(disrupted, pod.metadata.name),
  ).length;
  if (maxUnavailable === undefined && typeof minAvailable !== 'string') {
    return { currentHealthy, desiredHealthy: minAvailable ?? 0, expectedPods: selected.length };
  }
  warnOfUnmanagedPods(context, budget, selected);
  try {
    const total = await expectedPods(context, selected, signal);
    const desired =
      maxUnavailable === undefined
        ? scaledValue(minAvailable ?? 0, { total, roundUp: true })
        : total - scaledValue(maxUnavailable, { total, roundUp: true });
    return { currentHealthy, desiredHealthy: Math.max(0, desired), expectedPods: total };
  } catch (error) {
    if (isUnreachable(error) || signal.aborted) throw error;
    const message = `Failed to calculate the number of expected pods: ${errorMessageOf(error)}`;
    context.recorder.record(budget, { type: 'Warning', reason: 'CalculateExpectedPodCountFailed', message });
    return error instanceof Error ? error : new Error(errorMessageOf(error));
  }
}

function warnOfUnmanagedPods(
  { recorder }: ControllerContext,
  budget: PodDisruptionBudget,
  selected: readonly Pod[],
): void {
  const unmanaged = selected.find((pod) => !controllerOf(pod));
  if (!unmanaged) return;
  const message =
    `Pods selected by this PodDisruptionBudget were found to be unmanaged, such as "${unmanaged.metadata.name}". ` +
    'They are not counted as expected pods. To account for them, set ".spec.minAvailable" to an integer value.';
  recorder.record(budget, { type: 'Warning', reason: 'UnmanagedPods', message });
}

async function writeStatus(
  { client }: ControllerContext,
  budget: PodDisruptionBudget,
  { counts, disrupted, nowMs }: { readonly counts: Counts; readonly disrupted: Disrupted; readonly nowMs: number },
  signal: AbortSignal,
): Promise<void> {
  const { status = noStatus } = budget;
  const failed = counts instanceof Error;
  const known = failed ? status : counts;
  const spare = known.expectedPods > 0 ? Math.max(0, known.currentHealthy - known.desiredHealthy) : 0;
  const disruptionsAllowed = failed ? 0 : spare;
  const [reason, message] = failed
    ? ['SyncFailed', counts.message]
    : [disruptionsAllowed > 0 ? 'SufficientPods' : 'InsufficientPods', ''];
  const state = disruptionsAllowed > 0 ? 'True' : 'False';
  const old = status.conditions?.find(({ type }) => type === 'DisruptionAllowed');
  const lastTransitionTime = old?.status === state ? old.lastTransitionTime : timestamp(nowMs);
  // If the budget's pod counts could not be computed, the status keeps the previous counts, so it also keeps the
  // previous `observedGeneration`.
  const observedGeneration = failed ? status.observedGeneration : budget.metadata.generation;
  const condition = {
    type: 'DisruptionAllowed',
    status: state,
    reason,
    message,
    lastTransitionTime,
    observedGeneration,
  };
  const others = (status.conditions ?? []).filter((one) => one !== old);
  const reported: PodDisruptionBudget = {
    ...budget,
    status: {
      currentHealthy: known.currentHealthy,
      desiredHealthy: known.desiredHealthy,
      expectedPods: known.expectedPods,
      disruptionsAllowed,
      observedGeneration,
      ...(Object.keys(disrupted).length > 0 && { disruptedPods: disrupted }),
      conditions: [...others, condition],
    },
  };
  if (sameWhenStored(podDisruptionBudgets, reported, budget)) return;
  await unlessNotFound(client.resource(podDisruptionBudgets).updateStatus(reported, { signal }));
}
