/**
 * Handles the `pods/eviction` subresource, which deletes a pod if its PodDisruptionBudget allows that. It first
 * decrements `disruptionsAllowed` in the budget's status, with an update that is conditional on the resourceVersion, so
 * two evictions never consume the same allowed disruption.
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
  rejectUnsafeDelete,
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
import { type Clock, stringifyExactJson } from '@flotilla/base';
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

/**
 * Maximum number of attempts when an eviction hits conflicts on the budget or the pod. After that, the client gets a
 * 429 and should retry later.
 */
const maxAttempts = 20;
/** Maximum number of evictions in a budget's `disruptedPods` that the disruption controller has not confirmed yet. */
const maxUnconfirmed = 2000;

export function evictionHandler(registry: Registry, clock: Clock): SubresourceHandler {
  const permit = budgetGuard(registry, clock);

  /** Adds the `DisruptionTarget` condition to the pod, which a Job's pod failure policy can match on. */
  const mark = async (target: Target, metadata: Preconditions, context: WriteContext): Promise<void> => {
    const conditions = [{ ...evicted, lastTransitionTime: timestamp(clock.wallMs()) }];
    await registry.write(
      {
        operation: 'patch',
        target,
        subresource: 'status',
        body: stringifyExactJson({ metadata, status: { conditions } }),
        contentType: 'application/strategic-merge-patch+json',
        fieldManager: 'kube-apiserver',
        force: false,
      },
      context,
    );
  };

  const evict = async (target: Target, options: DeleteOptions, context: WriteContext): Promise<void> => {
    // Validate the options first, because the delete would reject them only after the budget had been decremented.
    checkDeleteOptions(options);
    rejectUnsafeDelete(options, 'an eviction');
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
      // Run admission first, so that a rejected eviction does not consume the disruption budget.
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

/**
 * Returns a function that consumes one disruption from a pod's PodDisruptionBudget, or throws the ApiError that rejects
 * the eviction.
 */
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
        body: stringifyExactJson(withDisruption(budget, target.name, timestamp(clock.wallMs()))),
        contentType: '',
        fieldManager: 'kube-apiserver',
        force: false,
      },
      context,
    );
  };

  /**
   * Checks the pod's budget and consumes a disruption if one is needed. Returns the preconditions for the eviction, so
   * that a pod that has become ready in the meantime is not evicted as if it were unready.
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

/**
 * Returns true if an unready pod may be evicted without consuming the budget: if enough other pods are healthy, or if
 * the budget's policy is `AlwaysAllow`.
 */
function mayLoseUnready({ spec, status }: PodDisruptionBudget): boolean {
  if (spec.unhealthyPodEvictionPolicy === 'AlwaysAllow') return true;
  const { currentHealthy = 0, desiredHealthy = 0 } = status ?? {};
  return desiredHealthy > 0 && currentHealthy >= desiredHealthy;
}

/**
 * Checks that a PodDisruptionBudget currently allows another disruption.
 * @throws ApiError TooManyRequests if it does not, or Forbidden if it has too many unconfirmed evictions.
 */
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
