/**
 * Implements a Scope: one namespace of a test cluster, with methods to apply manifests, wait until objects are ready,
 * and report problems.
 */
import { type Readiness, assessCustomReadiness, assessReadiness } from '@flotilla/api/readiness';
import { OperatingError, isRecord, stringifyExactJson } from '@flotilla/base';
import {
  type Fields,
  applyLikeKubectl,
  findResource,
  inApplyOrder,
  recordsInList,
  stringOrEmpty,
} from '@flotilla/cluster/kube';
import type { ApiClient, ResourceType } from '@flotilla/api-client';
import { discoverResources, explainApiError, streamPodLog, throwExplained } from '@flotilla/api-client/rest';
import { type Manifest, parseManifests, readManifests } from '@flotilla/cluster/manifests';
import type { Scope } from './api.ts';
import { parseReadyArguments, withoutOptions } from './arguments.ts';
import { defaultTimeoutMs, monotonicMs, pause, pollMs } from './polling.ts';
import { definitions, events as eventKind, ifFound, pods as podKind } from './requests.ts';
import { podBreaker, refuseFaults } from './simulated-faults.ts';

export function createScope(client: ApiClient, namespace: string, pods: 'simulated' | 'real'): Scope {
  return {
    name: namespace,
    async apply(...manifests) {
      for (const manifest of inApplyOrder(manifests.flatMap(readAll))) await applyOne(client, manifest, namespace);
    },
    async ready(...given) {
      const { names, timeoutMs } = parseReadyArguments(given);
      const deadlineMs = monotonicMs() + timeoutMs;
      for (const name of names) await untilReady(client, { name, namespace, deadlineMs, timeoutMs });
    },
    failPods: pods === 'real' ? refuseFaults : withoutOptions({ failPods: podBreaker(client, namespace) }).failPods,
    ...withoutOptions({ report: () => reportOf(client, namespace) }),
  };
}

function readAll(manifest: string | object): readonly Manifest[] {
  // An object is serialized and passed to the YAML parser, which works because JSON is valid YAML.
  if (typeof manifest !== 'string') return parseManifests(stringifyExactJson(manifest), 'the given object');
  return readManifests(manifest);
}

const listResources = (client: ApiClient) =>
  discoverResources(client).then(({ allVersions }) => allVersions, throwExplained);

async function applyOne(client: ApiClient, manifest: Manifest, namespace: string): Promise<void> {
  const resources = await listResources(client);
  await applyLikeKubectl(client, manifest, { resources, namespace }).catch(throwExplained);
  if (manifest.kind === 'CustomResourceDefinition') await untilServed(client, manifest.object);
}

/**
 * Waits until API discovery lists the kind that a CustomResourceDefinition defines, so that the caller can use the kind
 * right after applying the definition.
 */
async function untilServed(client: ApiClient, { spec }: Fields): Promise<void> {
  const { group, names } = isRecord(spec) ? spec : {};
  const kind = isRecord(names) ? names['kind'] : undefined;
  const deadlineMs = monotonicMs() + defaultTimeoutMs;
  while (!(await listResources(client)).some((one) => one.group === group && one.kind === kind)) {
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
async function untilReady(client: ApiClient, { name: of, namespace, deadlineMs, timeoutMs }: Awaited): Promise<void> {
  const [word = '', name] = of.split('/');
  if (name === undefined)
    throw new OperatingError('INVALID_NAME', `"${of}" is not RESOURCE/NAME, such as deployment/web`);
  const resource = findResource(await listResources(client), word);
  const definition = { name: `${resource.plural}.${resource.group}` };
  const isCustom =
    resource.group.includes('.') && (await ifFound(client.resource(definitions).get(definition))) !== undefined;
  const assess = isCustom ? assessCustomReadiness : assessReadiness;
  for (;;) {
    const object = await ifFound(client.resource(resource).get({ name, namespace }));
    const found: Readiness = isRecord(object) ? assess(object) : { state: 'waiting', why: 'it does not exist' };
    if (found.state === 'ready') return;
    if (found.state === 'failed' || monotonicMs() >= deadlineMs) {
      const when = found.state === 'failed' ? 'will not be ready' : `is not ready after ${timeoutMs / 1000} s`;
      const details = await reportOf(client, namespace);
      throw new OperatingError('NOT_READY', `${of} in namespace ${namespace} ${when}: ${found.why}\n${details}`);
    }
    await pause(pollMs);
  }
}

/**
 * Returns a text report for debugging a namespace: the readiness of each pod, the Events, and the last lines of the
 * container logs.
 */
async function reportOf(client: ApiClient, namespace: string): Promise<string> {
  const items = async (type: ResourceType): Promise<readonly Fields[]> =>
    recordsInList((await client.resource(type).list({ namespace }).catch(throwExplained)).items);
  const [pods, events] = await Promise.all([items(podKind), items(eventKind)]);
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
    pods.flatMap((pod) => logSources(pod)).map((source) => logOf(client, namespace, source)),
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
  client: ApiClient,
  namespace: string,
  { pod, container, label }: LogSource,
): Promise<readonly string[]> {
  const query = { container, tailLines: '20' };
  try {
    let text = '';
    for await (const bytes of streamPodLog(client, { namespace, name: pod }, { query })) text += String(bytes);
    const lines = text.split('\n').filter((line) => line !== '');
    return lines.map((line) => `  ${label}: ${line}`);
  } catch (error) {
    // There is no log if the node is simulated or the pod has not started. The report already shows the pod's state in
    // an earlier section.
    if (explainApiError(error) instanceof OperatingError) return [];
    throw error;
  }
}

function nameOf(object: Fields): string {
  return isRecord(object['metadata']) ? stringOrEmpty(object['metadata']['name']) : '';
}
