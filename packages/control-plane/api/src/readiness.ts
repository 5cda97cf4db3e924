/**
 * Pure functions that decide whether an object is ready, in the sense of `kubectl rollout status` and `kubectl wait`,
 * and give the reason if it is not.
 */
import { type JsonObject, isRecord, recordsInList, stringOrEmpty } from '@flotilla/base';
import { isReady } from './conditions.ts';
import { type Readiness, type Replicated, judgeRollout, outdated, waiting } from './rollouts.ts';

export type { Readiness };

const ready: Readiness = { state: 'ready' };
const rollout = (object: object): Readiness => judgeRollout(object as Replicated);

/**
 * The readiness rule of each kind, by kind name. An object of any other kind is ready if its `Ready` or `Available`
 * condition is true, or if it has neither condition.
 */
const rules: Readonly<Record<string, (object: JsonObject) => Readiness>> = {
  Deployment: rollout,
  StatefulSet: rollout,
  ReplicaSet: rollout,
  ReplicationController: rollout,
  DaemonSet: rollout,
  Job: job,
  Pod: pod,
  Node: (object) => condition(object, 'Ready'),
  Namespace: (object) => phase(object, 'Active'),
  PersistentVolumeClaim: (object) => phase(object, 'Bound'),
  CustomResourceDefinition: (object) => condition(object, 'Established'),
};

export function assessReadiness(object: JsonObject): Readiness {
  if (isOutdated(part(object, 'status'), object)) return outdated;
  const rule = rules[stringOrEmpty(object['kind'])];
  if (rule) return rule(object);
  const known = ['Ready', 'Available'].find((type) => conditionOf(object, type));
  return known === undefined ? ready : condition(object, known);
}

/** Assesses a custom resource, which is ready only if a controller has said so about its current generation. */
export function assessCustomReadiness(object: JsonObject): Readiness {
  const found = conditionOf(object, 'Ready') ?? conditionOf(object, 'Available');
  if (!found) return waiting('no controller has given it a Ready or Available condition');
  if (isOutdated(found, object) || isOutdated(part(object, 'status'), object)) return outdated;
  return condition(object, stringOrEmpty(found['type']));
}

function isOutdated({ observedGeneration }: JsonObject, object: JsonObject): boolean {
  return (
    typeof observedGeneration === 'number' && observedGeneration < numberOf(part(object, 'metadata')['generation'])
  );
}

function job(object: JsonObject): Readiness {
  const failed = conditionOf(object, 'Failed');
  if (failed?.['status'] === 'True') return { state: 'failed', why: stringOrEmpty(failed['message']) };
  if (conditionOf(object, 'Complete')?.['status'] === 'True') return ready;
  const succeeded = numberOf(part(object, 'status')['succeeded']);
  return waiting(`${succeeded} of ${numberOf(part(object, 'spec')['completions'] ?? 1)} completions`);
}

function pod(object: JsonObject): Readiness {
  const status = part(object, 'status');
  if (status['phase'] === 'Succeeded' || isReady(object)) return ready;
  const why = podTrouble(object) ?? `it is ${stringOrEmpty(status['phase'])}`;
  return status['phase'] === 'Failed' ? { state: 'failed', why } : waiting(why);
}

/**
 * Returns the reason why a pod is not running or ready, taken from the scheduler's message, a waiting or terminated
 * container, or the Ready condition.
 */
function podTrouble(object: JsonObject): string | undefined {
  const scheduled = conditionOf(object, 'PodScheduled');
  if (scheduled?.['status'] === 'False') return `unschedulable: ${stringOrEmpty(scheduled['message'])}`;
  const status = part(object, 'status');
  for (const container of [
    ...recordsInList(status['initContainerStatuses']),
    ...recordsInList(status['containerStatuses']),
  ]) {
    const state = part(container, 'state');
    const stopped = [state['waiting'], state['terminated']].find(isRecord);
    if (!stopped || stopped['reason'] === 'Completed') continue;
    const details = [stringOrEmpty(stopped['reason']), stringOrEmpty(stopped['message'])].filter((text) => text !== '');
    return `its container ${stringOrEmpty(container['name'])} does not run: ${details.join(': ')}`;
  }
  const message = stringOrEmpty(conditionOf(object, 'Ready')?.['message']);
  return message === '' ? undefined : message;
}

function phase(object: JsonObject, wanted: string): Readiness {
  const found = stringOrEmpty(part(object, 'status')['phase']);
  return found === wanted ? ready : waiting(`it is ${found === '' ? 'new' : found}`);
}

function condition(object: JsonObject, type: string): Readiness {
  const found = conditionOf(object, type);
  if (found?.['status'] === 'True') return ready;
  const details = [stringOrEmpty(found?.['reason']), stringOrEmpty(found?.['message'])].filter((text) => text !== '');
  return waiting([`it is not ${type}`, ...details].join(': '));
}

function conditionOf(object: JsonObject, type: string): JsonObject | undefined {
  return recordsInList(part(object, 'status')['conditions']).find((one) => one['type'] === type);
}

function part(object: JsonObject, name: string): JsonObject {
  const value = object[name];
  return isRecord(value) ? value : {};
}

function numberOf(value: unknown): number {
  return typeof value === 'number' ? value : 0;
}
