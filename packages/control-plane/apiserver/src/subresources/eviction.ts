/**
 * `pods/eviction`: deletes a pod if its disruption budget allows. One allowed disruption is first subtracted from the
 * budget's status, in an update of the version that was read. So two evictions never use the same one.
 */
import {
  type DeleteOptions,
  type Eviction,
  type Pod,
  type PodDisruptionBudget,
  type Target,
  matchToRequestUrl,
  bodyType,
  checkDeleteOptions,
  checkPreconditions,
  decodeBody,
  evictionModel,
  forbidden,
  internalError,
  isFinished,
  isReady,
  isReason,
  isTerminating,
  matchesLabels,
  podDisruptionBudgets,
  compileLabelSelector,
  groupResourceOf,
  timestamp,
  tooManyRequests,
} from '@flotilla/api';
import type { Clock } from '@flotilla/base';
import { parseVersion } from '../cache/version.ts';
import { everything } from '../registry/read-options.ts';
import type { Registry } from '../registry/registry.ts';
import type { WriteContext } from '../registry/request.ts';
import { type SubresourceHandler, success } from './dispatch.ts';

const evictionType = bodyType('policy/v1', 'Eviction', evictionModel);
const request = { operation: 'CREATE', subresource: 'eviction' } as const;
const rejection = "Cannot evict pod as it would violate the pod's disruption budget.";
const evicted = {
  type: 'DisruptionTarget',
  status: 'True',
  reason: 'EvictionByEvictionAPI',
  message: 'Eviction API: evicting',
};

type Preconditions = NonNullable<DeleteOptions['preconditions']>;

/** How often an eviction retries after a conflict on the budget or the pod, before the caller is told to try later. */
const maxAttempts = 20;
/** Evictions that the disruption controller has not seen yet. */
const maxUnconfirmed = 2000;

export function evictionHandler(registry: Registry, clock: Clock): SubresourceHandler {
  const permit = budgetGuard(registry, clock);

  /** Writes into the pod why it ends: the failure policy of a Job may ask for that. */
  const mark = async (target: Target, metadata: Preconditions, context: WriteContext): Promise<void> => {
    const conditions = [{ ...evicted, lastTransitionTime: timestamp(clock.wallMs()) }];
    await registry.write(
      {
        operation: 'patch',
        target,
        subresource: 'status',
        body: JSON.stringify({ metadata, status: { conditions } }),
        contentType: 'application/strategic-merge-patch+json',
        fieldManager: 'kube-apiserver',
        force: false,
      },
      context,
    );
  };

  const evict = async (target: Target, options: DeleteOptions, context: WriteContext): Promise<void> => {
    // The delete would reject the options only after the budget was used.
    checkDeleteOptions(options);
    for (let attempt = 0; attempt < maxAttempts; attempt++) {
      const pod = (await registry.get(target, '', '', context)) as Pod;
      checkPreconditions(options.preconditions ?? {}, pod, target);
      try {
        const preconditions = { ...options.preconditions, ...(await permit(target, pod, context)) };
        if (!isFinished(pod) && !isTerminating(pod)) await mark(target, preconditions, context);
        await registry.delete(target, { ...options, preconditions: { uid: pod.metadata.uid } }, context, request);
        return;
      } catch (error) {
        if (!isReason(error, 'Conflict')) throw error;
      }
    }
    throw tooManyRequests(rejection, 10);
  };

  return {
    async create(target, body, context) {
      const { object, strictProblems } = decodeBody<Eviction>(evictionType, body, context.fieldValidation);
      for (const problem of strictProblems) context.warn(problem);
      const isDry = (options: DeleteOptions = {}): boolean => context.dryRun || (options.dryRun ?? []).includes('All');
      const current = await registry.get(target, '', '', context);
      // Admission comes first: an eviction that is rejected must not use up the budget.
      const order = { ...request, target, object: matchToRequestUrl(object, target), current, bodyType: evictionType };
      const asked = { ...context, dryRun: isDry(object.deleteOptions) };
      const { deleteOptions = {} } = await registry.admit(order, asked, (admitted) => admitted as Eviction);
      await evict(target, deleteOptions, {
        ...context,
        dryRun: asked.dryRun || isDry(deleteOptions),
        isConsequence: true,
      });
      return success;
    },
  };
}

/** Returns a function that takes one disruption from a pod's budget, or throws the ApiError that refuses the eviction. */
function budgetGuard(registry: Registry, clock: Clock) {
  const budgetsOf = async (
    pod: Pod,
    target: Target,
    context: WriteContext,
  ): Promise<readonly PodDisruptionBudget[]> => {
    const collection = { kind: podDisruptionBudgets, namespace: target.namespace, name: '' };
    const { versions } = await registry.list(collection, everything, context);
    const budgets = versions.map((version) => parseVersion(version) as PodDisruptionBudget);
    return budgets.filter(({ spec }) => matchesLabels(compileLabelSelector(spec.selector), pod.metadata.labels));
  };

  const take = async (target: Target, budget: PodDisruptionBudget, context: WriteContext): Promise<void> => {
    const { name } = budget.metadata;
    await registry.write(
      {
        operation: 'update',
        target: { kind: podDisruptionBudgets, namespace: target.namespace, name },
        subresource: 'status',
        body: JSON.stringify(withDisruption(budget, target.name, timestamp(clock.wallMs()))),
        contentType: '',
        fieldManager: 'kube-apiserver',
        force: false,
      },
      context,
    );
  };

  /**
   * @returns the preconditions of the deletion, so that a pod that became ready meanwhile is not evicted as an unready
   * one.
   */
  return async (target: Target, pod: Pod, context: WriteContext): Promise<Preconditions> => {
    const { uid, resourceVersion } = pod.metadata;
    if (isFinished(pod) || isTerminating(pod) || pod.status?.phase === 'Pending') return { uid, resourceVersion };
    const [budget, ...others] = await budgetsOf(pod, target, context);
    if (!budget) return { uid };
    if (others.length > 0) {
      throw internalError(
        'This pod has more than one PodDisruptionBudget, which the eviction subresource does not support.',
      );
    }
    if (!isReady(pod) && mayLoseUnready(budget)) return { uid, resourceVersion };
    check(budget, target);
    await take(target, budget, context);
    return { uid };
  };
}

/** Whether an unready pod may be evicted: when enough others are healthy, or always if the budget says so. */
function mayLoseUnready({ spec, status }: PodDisruptionBudget): boolean {
  if (spec.unhealthyPodEvictionPolicy === 'AlwaysAllow') return true;
  const { currentHealthy = 0, desiredHealthy = 0 } = status ?? {};
  return desiredHealthy > 0 && currentHealthy >= desiredHealthy;
}

/** @throws ApiError when the budget allows no further disruption now. */
function check({ metadata, status }: PodDisruptionBudget, target: Target): void {
  const reject = (message: string, retryAfterSeconds: number): never => {
    throw tooManyRequests(rejection, retryAfterSeconds, [{ reason: 'DisruptionBudget', message }]);
  };
  if ((status?.observedGeneration ?? 0) < (metadata.generation ?? 0)) {
    reject(`The disruption budget ${metadata.name} is still being processed by the server.`, 10);
  }
  const { disruptionsAllowed = 0, currentHealthy = 0, desiredHealthy = 0, disruptedPods = {} } = status ?? {};
  if (Object.keys(disruptedPods).length > maxUnconfirmed) {
    const message = 'DisruptedPods map too big - too many evictions not confirmed by PDB controller';
    throw forbidden(groupResourceOf(target), metadata.name, message);
  }
  if (disruptionsAllowed <= 0) {
    const needs = `needs ${desiredHealthy} healthy pods and has ${currentHealthy} currently`;
    reject(`The disruption budget ${metadata.name} ${needs}`, 0);
  }
}

function withDisruption(budget: PodDisruptionBudget, pod: string, now: string): PodDisruptionBudget {
  const { status = { disruptionsAllowed: 0, currentHealthy: 0, desiredHealthy: 0, expectedPods: 0 } } = budget;
  const disruptionsAllowed = status.disruptionsAllowed - 1;
  return {
    ...budget,
    status: { ...status, disruptionsAllowed, disruptedPods: { ...status.disruptedPods, [pod]: now } },
  };
}
