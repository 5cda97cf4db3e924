/**
 * The write operations of the dashboard. Each sends the same requests as the corresponding kubectl command, and throws
 * the same errors as `fetchFromServer`.
 */
import { parseExactJson, stringifyExactJson } from '@flotilla/base/exact-json';
import type { CronJob, KubeList, KubeObject, Node, Pod } from '@flotilla/api';
import { isEvictedByDrain } from '../objects/consequences.ts';
import { objectKeyOf } from '../objects/kinds.ts';
import { type Revision, type RollingWorkload, changeCause } from '../objects/rollout.ts';
import { objectPath, pathTo } from './discovery.ts';
import { Rejection, getJson, fetchFromServer } from './request.ts';

const manager = 'fieldManager=flotilla-dashboard';
const drainPauseMs = 1_000;

async function send(method: 'POST' | 'DELETE' | 'PATCH', path: string, body: object): Promise<void> {
  const patchType = Array.isArray(body) ? 'json-patch+json' : 'merge-patch+json';
  const headers = { 'content-type': `application/${method === 'PATCH' ? patchType : 'json'}` };
  await fetchFromServer(`${path}?${manager}`, { method, headers, body: stringifyExactJson(body) });
}

export const patchSpec = (object: KubeObject, spec: object): Promise<void> => send('PATCH', pathTo(object), { spec });

export function scaleWorkload(object: KubeObject, replicas: number): Promise<void> {
  return send('PATCH', `${pathTo(object)}/scale`, { spec: { replicas } });
}

export function restartWorkload(workload: RollingWorkload): Promise<void> {
  const annotations = { 'kubectl.kubernetes.io/restartedAt': new Date().toISOString() };
  return patchSpec(workload, { template: { metadata: { annotations } } });
}

export function rollBack(workload: RollingWorkload, { template, source }: Revision): Promise<void> {
  const annotations = { ...workload.metadata.annotations, [changeCause]: source.metadata.annotations?.[changeCause] };
  return send('PATCH', pathTo(workload), [
    { op: 'replace', path: '/spec/template', value: template },
    { op: 'add', path: '/metadata/annotations', value: annotations },
  ]);
}

/** Deletes an object. A uid precondition ensures that a newer object with the same name is never deleted. */
export function deleteObject(object: KubeObject): Promise<void> {
  return send('DELETE', pathTo(object), {
    propagationPolicy: 'Background',
    preconditions: { uid: object.metadata.uid },
  });
}

/** Starts a Job from the template of a CronJob, as `kubectl create job --from` does. */
export function runNow({ metadata: { name, namespace, uid }, spec }: CronJob): Promise<void> {
  const template = spec.jobTemplate;
  return send('POST', objectPath({ kind: 'Job', namespace }), {
    apiVersion: 'batch/v1',
    kind: 'Job',
    metadata: {
      generateName: `${name}-manual-`,
      labels: template?.metadata?.labels,
      annotations: { 'cronjob.kubernetes.io/instantiate': 'manual', ...template?.metadata?.annotations },
      ownerReferences: [{ apiVersion: 'batch/v1', kind: 'CronJob', name, uid, controller: true }],
    },
    spec: template?.spec,
  });
}

interface YamlRequest {
  readonly yaml: string;
  readonly dryRun: boolean;
}

interface YamlAnswer {
  readonly result: KubeObject;
  readonly warnings: string | undefined;
}

export const replaceObject = (object: KubeObject, draft: YamlRequest): Promise<YamlAnswer> =>
  sendYaml('PUT', pathTo(object), draft);

/**
 * Creates or replaces an object from YAML text. Field validation is strict, so the API server rejects unknown and
 * duplicate fields.
 */
export async function sendYaml(
  method: 'POST' | 'PUT',
  path: string,
  { yaml, dryRun }: YamlRequest,
): Promise<YamlAnswer> {
  const response = await fetchFromServer(`${path}?${manager}&fieldValidation=Strict${dryRun ? '&dryRun=All' : ''}`, {
    method,
    headers: { 'content-type': 'application/yaml' },
    body: yaml,
  });
  return {
    result: parseExactJson(await response.text()) as KubeObject,
    warnings: response.headers.get('warning')?.replaceAll('299 - ', ''),
  };
}

export interface Progress {
  readonly signal: AbortSignal;
  report(sentence: string): void;
}

/**
 * Cordons the node and evicts its pods, until they are gone or the signal is aborted. Evictions that a
 * PodDisruptionBudget blocks are retried.
 */
export async function drainNode(node: Node, { signal, report }: Progress): Promise<void> {
  await patchSpec(node, { unschedulable: true });
  const path = `${objectPath({ kind: 'Pod' })}?fieldSelector=spec.nodeName=${node.metadata.name}`;
  const list = async (): Promise<readonly Pod[]> => (await getJson<KubeList<Pod>>(path, signal)).items;
  let left = (await list()).filter(isEvictedByDrain);
  // Evict only the pods that were on the node at the start. Replacement pods that tolerate the cordon can be scheduled
  // here again, and evicting those too would never end.
  const uids = new Set(left.map(({ metadata }) => metadata.uid));
  while (left.length > 0) {
    let obstacle = '';
    for (const pod of left.filter(({ metadata }) => !metadata.deletionTimestamp)) {
      signal.throwIfAborted();
      obstacle = (await evict(pod)) ?? obstacle;
    }
    report(`Pods left: ${left.length}. ${obstacle}`);
    await new Promise((resolve) => setTimeout(resolve, drainPauseMs));
    left = (await list()).filter(({ metadata }) => uids.has(metadata.uid));
  }
}

/** Evicts a pod. If the eviction is refused with 429 and must be retried, returns the server's reason. */
async function evict(pod: Pod): Promise<string | undefined> {
  const { name, namespace, uid } = pod.metadata;
  const eviction = {
    apiVersion: 'policy/v1',
    kind: 'Eviction',
    metadata: { name, namespace },
    deleteOptions: { preconditions: { uid } },
  };
  try {
    await send('POST', `${pathTo({ ...pod, apiVersion: 'v1', kind: 'Pod' })}/eviction`, eviction);
    return undefined;
  } catch (error) {
    if (!(error instanceof Rejection) || ![404, 409, 429].includes(error.code)) throw error;
    return error.code === 429 ? `${objectKeyOf(pod)}: ${error.message}` : undefined;
  }
}
