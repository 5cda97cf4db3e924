/**
 * Implements a Scope: one namespace of a test cluster, with methods to apply manifests, wait until objects are ready,
 * and report problems.
 */
import { type Readiness, assessCustomReadiness, assessReadiness } from '@flotilla/api/readiness';
import { OperatingError, isRecord, stringifyExactJson } from '@flotilla/base';
import {
  type Fields,
  applyLikeKubectl,
  discoverResources,
  findResource,
  inApplyOrder,
  recordsInList,
  resourcePath,
  stringOrEmpty,
} from '@flotilla/cluster/kube';
import { type KubeConnection, bodyOrThrow } from '@flotilla/api-client/raw-connection';
import { type Manifest, parseManifests, readManifests } from '@flotilla/cluster/manifests';
import type { Scope } from './api.ts';
import { parseReadyArguments, withoutOptions } from './arguments.ts';
import { defaultTimeoutMs, monotonicMs, pause, pollMs } from './polling.ts';
import { podBreaker, refuseFaults } from './simulated-faults.ts';

export function createScope(connection: KubeConnection, namespace: string, pods: 'simulated' | 'real'): Scope {
  return {
    name: namespace,
    async apply(...manifests) {
      for (const manifest of inApplyOrder(manifests.flatMap(readAll))) await applyOne(connection, manifest, namespace);
    },
    async ready(...given) {
      const { names, timeoutMs } = parseReadyArguments(given);
      const deadlineMs = monotonicMs() + timeoutMs;
      for (const name of names) await untilReady(connection, { name, namespace, deadlineMs, timeoutMs });
    },
    failPods: pods === 'real' ? refuseFaults : withoutOptions({ failPods: podBreaker(connection, namespace) }).failPods,
    ...withoutOptions({ report: () => reportOf(connection, namespace) }),
  };
}

function readAll(manifest: string | object): readonly Manifest[] {
  // An object is serialized and passed to the YAML parser, which works because JSON is valid YAML.
  if (typeof manifest !== 'string') return parseManifests(stringifyExactJson(manifest), 'the given object');
  return readManifests(manifest);
}

async function applyOne(connection: KubeConnection, manifest: Manifest, namespace: string): Promise<void> {
  const resources = await discoverResources(connection);
  await applyLikeKubectl(connection, manifest, { resources, namespace });
  if (manifest.kind === 'CustomResourceDefinition') await untilServed(connection, manifest.object);
}

/**
 * Waits until API discovery lists the kind that a CustomResourceDefinition defines, so that the caller can use the kind
 * right after applying the definition.
 */
async function untilServed(connection: KubeConnection, { spec }: Fields): Promise<void> {
  const { group, names } = isRecord(spec) ? spec : {};
  const kind = isRecord(names) ? names['kind'] : undefined;
  const deadlineMs = monotonicMs() + defaultTimeoutMs;
  while (!(await discoverResources(connection)).some((one) => one.group === group && one.kind === kind)) {
    if (monotonicMs() > deadlineMs) {
      const seconds = defaultTimeoutMs / 1000;
      throw new OperatingError(
        'NOT_READY',
        `the kind ${stringOrEmpty(kind)} is not served after ${seconds} s: check its CustomResourceDefinition`,
      );
    }
    await pause(pollMs);
  }
}

interface Awaited {
  /** The object to wait for, as RESOURCE/NAME, such as `deployment/web`. */
  readonly name: string;
  readonly namespace: string;
  readonly deadlineMs: number;
  readonly timeoutMs: number;
}

/**
 * Polls an object until it is ready.
 * @throws OperatingError `NOT_READY` if the object fails or the deadline passes. The message gives the reason and a
 *   report on the namespace.
 */
async function untilReady(
  connection: KubeConnection,
  { name: of, namespace, deadlineMs, timeoutMs }: Awaited,
): Promise<void> {
  const [word = '', name] = of.split('/');
  if (name === undefined)
    throw new OperatingError('INVALID_NAME', `"${of}" is not RESOURCE/NAME, such as deployment/web`);
  const resource = findResource(await discoverResources(connection), word);
  const path = resourcePath(resource, { name, namespace });
  const definition = `/apis/apiextensions.k8s.io/v1/customresourcedefinitions/${resource.plural}.${resource.group}`;
  const isCustom =
    resource.group.includes('.') && (await connection.send({ method: 'GET', path: definition })).status !== 404;
  const assess = isCustom ? assessCustomReadiness : assessReadiness;
  for (;;) {
    const answer = await connection.send({ method: 'GET', path });
    const object = answer.status === 404 ? undefined : bodyOrThrow(answer);
    const found: Readiness = isRecord(object) ? assess(object) : { state: 'waiting', why: 'it does not exist' };
    if (found.state === 'ready') return;
    if (found.state === 'failed' || monotonicMs() >= deadlineMs) {
      const when = found.state === 'failed' ? 'will not be ready' : `is not ready after ${timeoutMs / 1000} s`;
      const details = await reportOf(connection, namespace);
      throw new OperatingError('NOT_READY', `${of} in namespace ${namespace} ${when}: ${found.why}\n${details}`);
    }
    await pause(pollMs);
  }
}

/**
 * Returns a text report for debugging a namespace: the readiness of each pod, the Events, and the last lines of the
 * container logs.
 */
async function reportOf(connection: KubeConnection, namespace: string): Promise<string> {
  const items = async (resource: string): Promise<readonly Fields[]> => {
    const list = bodyOrThrow(
      await connection.send({ method: 'GET', path: `/api/v1/namespaces/${namespace}/${resource}` }),
    );
    return isRecord(list) ? recordsInList(list['items']) : [];
  };
  const [pods, events] = await Promise.all([items('pods'), items('events')]);
  const podLines = pods.map((pod) => {
    const found = assessReadiness({ ...pod, kind: 'Pod' });
    return `  pod ${nameOf(pod)}: ${found.state === 'ready' ? 'ready' : found.why}`;
  });
  const eventLines = [...events]
    .sort((a, b) => stringOrEmpty(a['lastTimestamp']).localeCompare(stringOrEmpty(b['lastTimestamp'])))
    .map((event) => {
      const about = isRecord(event['involvedObject']) ? event['involvedObject'] : {};
      const subject = `${stringOrEmpty(about['kind']).toLowerCase()}/${stringOrEmpty(about['name'])}`;
      return `  ${stringOrEmpty(event['type'])} ${subject} ${stringOrEmpty(event['reason'])}: ${stringOrEmpty(event['message'])}`;
    });
  const logs = await Promise.all(
    pods.flatMap((pod) => logSources(pod)).map((source) => logOf(connection, namespace, source)),
  );
  const sections = [
    { title: 'Pods', lines: podLines },
    { title: 'Events', lines: eventLines },
    { title: 'Logs', lines: logs.flat() },
  ];
  return sections.flatMap(({ title, lines }) => (lines.length === 0 ? [] : [`${title}:`, ...lines])).join('\n');
}

interface LogSource {
  readonly pod: string;
  readonly container: string;
  /**
   * The prefix of each log line in the report: the pod name, followed by the container name if the pod has several
   * containers.
   */
  readonly label: string;
}

function logSources(object: Fields): readonly LogSource[] {
  const pod = nameOf(object);
  const spec = isRecord(object['spec']) ? object['spec'] : {};
  const names = [...recordsInList(spec['initContainers']), ...recordsInList(spec['containers'])].map((one) =>
    stringOrEmpty(one['name']),
  );
  return names.map((container) => ({ pod, container, label: names.length === 1 ? pod : `${pod}/${container}` }));
}

/**
 * Returns the last 20 lines of a container's log, each prefixed with the label. Returns no lines if the container has
 * no log.
 */
async function logOf(
  connection: KubeConnection,
  namespace: string,
  { pod, container, label }: LogSource,
): Promise<readonly string[]> {
  const path = `/api/v1/namespaces/${namespace}/pods/${pod}/log?container=${container}&tailLines=20`;
  try {
    let text = '';
    for await (const bytes of await connection.stream({ method: 'GET', path, accept: '*/*' })) text += String(bytes);
    const lines = text.split('\n').filter((line) => line !== '');
    return lines.map((line) => `  ${label}: ${line}`);
  } catch (error) {
    // There is no log if the node is simulated or the pod has not started. The report already shows the pod's state in
    // an earlier section.
    if (error instanceof OperatingError) return [];
    throw error;
  }
}

function nameOf(object: Fields): string {
  return isRecord(object['metadata']) ? stringOrEmpty(object['metadata']['name']) : '';
}
