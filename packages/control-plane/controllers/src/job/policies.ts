/**
 * Evaluates a Job's `podFailurePolicy` (whether a pod failure fails the Job, is counted or is ignored) and its
 * `successPolicy` (which succeeded indexes complete the Job).
 */
import type { Job, Pod, PodFailurePolicyRule } from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import { countWithin, parseRanges } from './indexes.ts';

export type FailureAction = 'FailJob' | 'FailIndex' | 'Ignore' | 'Count';

export interface Verdict {
  readonly action: FailureAction;
  readonly message: string;
}

/**
 * Returns the action of the first `podFailurePolicy` rule that matches the failed pod. If no rule matches, the action
 * is `Count`.
 */
export function failureVerdict({ spec }: Job, pod: Pod): Verdict {
  for (const [i, rule] of (spec.podFailurePolicy?.rules ?? []).entries()) {
    const matched = exitCodeMatch(rule, pod) ?? conditionMatch(rule, pod);
    if (matched === undefined) continue;
    const action = rule.action as FailureAction;
    return { action, message: `${matched} matching ${action} rule at index ${i}` };
  }
  return { action: 'Count', message: '' };
}

function exitCodeMatch({ onExitCodes }: PodFailurePolicyRule, pod: Pod): string | undefined {
  if (!onExitCodes) return undefined;
  const { containerName, operator, values } = onExitCodes;
  const { containerStatuses = [], initContainerStatuses = [] } = pod.status ?? {};
  for (const { name, state } of [...containerStatuses, ...initContainerStatuses]) {
    const exitCode = state?.terminated?.exitCode ?? 0;
    if (exitCode === 0 || (containerName !== undefined && containerName !== name)) continue;
    if (values.includes(exitCode) !== (operator === 'In')) continue;
    return `Container ${name} for pod ${keyOf(pod)} failed with exit code ${exitCode}`;
  }
  return undefined;
}

function conditionMatch({ onPodConditions = [] }: PodFailurePolicyRule, pod: Pod): string | undefined {
  const found = onPodConditions.find((pattern) =>
    pod.status?.conditions?.some(({ type, status }) => type === pattern.type && status === pattern.status),
  );
  return found && `Pod ${keyOf(pod)} has condition ${found.type}`;
}

/**
 * Returns a message that names the first `successPolicy` rule which the succeeded indexes satisfy, or undefined if they
 * satisfy no rule.
 */
export function successReached({ spec }: Job, succeeded: ReadonlySet<number>): string | undefined {
  const { completions = 0, successPolicy } = spec;
  if (!successPolicy) return undefined;
  const sorted = [...succeeded].sort((a, b) => a - b);
  const rule = successPolicy.rules.findIndex(({ succeededIndexes, succeededCount }) => {
    if (succeededIndexes === undefined) return succeeded.size >= (succeededCount ?? Infinity);
    const ranges = parseRanges(succeededIndexes, completions);
    const listed = ranges.reduce((sum, { first, last }) => sum + last - first + 1, 0);
    return countWithin(ranges, sorted) >= (succeededCount ?? listed);
  });
  return rule < 0 ? undefined : `Matched rules at index ${rule}`;
}
