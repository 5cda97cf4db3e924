/**
 * Reads the status of every built-in kind in one way, as kstatus does: an object fails if a condition or its phase says
 * so, if its deletion is stuck, or if it has not started and a Warning Event says why.
 */
import { shellWord } from '@flotilla/base';
import {
  type Finding,
  type KubeObject,
  type StatusReport,
  controllerOf,
  isFinished,
  kinds,
  pods,
  servedSubresources,
} from '@flotilla/api';
import {
  type FindWarning,
  type Condition,
  type Inspected,
  describeFailure,
  explainDeletion,
  hasJobEnded,
  listFailures,
  missingRequest,
} from '@flotilla/api/explanations';
import { unlessNotFound } from '@flotilla/api-client';
import { findingAbout } from './checks.ts';
import { type Visit, groupBy } from './inventory.ts';

interface Circumstances {
  readonly nowMs: number;
  readonly findWarning: FindWarning;
  /** The namespaces in which a pod is still using its grace period, which other deletions may have to wait for. */
  readonly draining: ReadonlySet<string | undefined>;
}

/** How long a state may last before it is reported. New pods have no metrics for a minute or two. */
const graceMs = { condition: 10_000, deletion: 30_000, metrics: 180_000 };
/** A failure that is final, such as a Job's, is history after this time. */
const historyMs = 86_400_000;

export async function checkConditions({ list, readWarnings, clock }: Visit): Promise<StatusReport> {
  const withStatus = kinds.filter((kind) => servedSubresources(kind).some(({ name }) => name === 'status'));
  // Only the latest version of a HorizontalPodAutoscaler has conditions.
  const latest = new Map(
    withStatus.toSorted((a, b) => a.version.localeCompare(b.version)).map((one) => [one.kind, one]),
  );
  const [findWarning, allPods] = await Promise.all([readWarnings(), list(pods)]);
  // These lists come later and in groups, so that they reuse connections and do not delay the start of the probes.
  const [pending, lists] = [[...latest.values()], [] as (readonly KubeObject[])[]];
  // During an upgrade, an older API server does not serve the newest kinds.
  const listIfServed = async (type: (typeof pending)[number]) => (await unlessNotFound(list(type))) ?? [];
  while (pending.length > 0) lists.push(...(await Promise.all(pending.splice(0, 9).map(listIfServed))));
  const nowMs = clock.wallMs();
  const stopping = allPods.filter(
    (pod) => !isFinished(pod) && nowMs < Date.parse(pod.metadata.deletionTimestamp ?? '') + graceMs.deletion,
  );
  const draining = new Set(stopping.map(({ metadata }) => metadata.namespace));
  return {
    findings: objectFindings(lists.flat(), { nowMs, findWarning, draining }),
    checked: [`the conditions of ${latest.size} kinds`],
  };
}

export function objectFindings(objects: readonly Inspected[], circumstances: Circumstances): readonly Finding[] {
  const superseded = findSuperseded(objects);
  return objects.flatMap((object) => {
    if (object.metadata.deletionTimestamp !== undefined) return judgeDeletion(object, circumstances) ?? [];
    // The conditions of pods and nodes have checks of their own, which know their owners and causes.
    if (['Pod', 'Node'].includes(object.kind) || isTurnedOff(object) || superseded.has(object)) return [];
    const failures = listFailures(object).filter((one) => isCurrent(one, object, circumstances.nowMs));
    const problem = describeFailure(object, { ...circumstances, failures });
    const code = object.kind === 'APIService' ? 'extension-failing' : 'object-failing';
    return problem === undefined ? [] : findingAbout(object, code, problem);
  });
}

const isTurnedOff = ({ spec }: Inspected): boolean => spec?.replicas === 0 || spec?.suspend === true;

/** Finds the ReplicaSets whose Deployment repeats their conditions, and the Jobs of a CronJob that no longer matter. */
function findSuperseded(objects: readonly Inspected[]): ReadonlySet<Inspected> {
  const owned = groupBy(objects, (one) => controllerOf(one)?.uid ?? '');
  const createdMs = ({ metadata }: Inspected): number => Date.parse(metadata.creationTimestamp ?? '');
  const supersededBy = (owner: Inspected): readonly Inspected[] => {
    const all = owned.get(owner.metadata.uid ?? 'none') ?? [];
    if (owner.kind === 'Deployment' || isTurnedOff(owner)) return all;
    if (owner.kind !== 'CronJob') return [];
    const lastSuccessMs = Date.parse(owner.status?.lastSuccessfulTime ?? '') || 0;
    const latestMs = all.filter(hasJobEnded).reduce((ms, job) => Math.max(ms, createdMs(job)), lastSuccessMs);
    return all.filter((job) => createdMs(job) < latestMs);
  };
  return new Set(objects.flatMap(supersededBy));
}

/** True if a failing condition has lasted long enough to be reported, and is not yet history. */
function isCurrent(
  { type, status, reason = '', message = '', lastTransitionTime }: Condition,
  object: Inspected,
  nowMs: number,
): boolean {
  const ageMs = nowMs - Date.parse(lastTransitionTime ?? object.metadata.creationTimestamp ?? '');
  if (type === 'Failed') return ageMs < historyMs || controllerOf(object)?.kind === 'CronJob';
  if (reason.endsWith('ResourceMetric') && !missingRequest.isIn(message)) return ageMs > graceMs.metrics;
  return status === 'True' || ageMs > graceMs.condition;
}

function judgeDeletion(object: Inspected, { nowMs, draining }: Circumstances): Finding | undefined {
  const { name, namespace = name, finalizers = [], deletionTimestamp = '' } = object.metadata;
  if (object.kind !== 'Pod' && draining.has(namespace)) return undefined;
  const ageMs = nowMs - Date.parse(deletionTimestamp);
  if (finalizers.includes('kubernetes.io/pvc-protection') && ageMs > 2_000) {
    const remedy = `to keep its data, run \`flotilla volume export ${shellWord(name)} -n ${shellWord(namespace)}\` before that pod stops, or \`flotilla volume undelete\` afterwards`;
    return findingAbout(object, 'object-failing', 'has been deleted, and exists only as long as a pod uses it', remedy);
  }
  if (ageMs <= graceMs.deletion) return undefined;
  const reasons = explainDeletion(object);
  return findingAbout(object, 'object-failing', `is stuck in Terminating${reasons && `: ${reasons}`}`);
}
