/** Implements `flotilla logs`, which prints the log of a pod's container. */
import { type LabelSelector, type Pod, labelSelectorText, compileLabelSelector } from '@flotilla/api';
import { restPath, restQuery } from '@flotilla/api-client/rest';
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { type KubeConnection, bodyOrThrow } from '@flotilla/api-client/raw-connection';
import { discoverResources, findResource } from '@flotilla/cluster/kube';
import { type Target, targetPath, resolveTargets } from './targets.ts';

export interface LogsOptions {
  /**
   * The pod whose log is printed: a pod's name, or `TYPE/NAME` (such as `deploy/web`) to pick one of that object's
   * pods.
   */
  readonly of: string;
  readonly namespace: string;
  readonly container?: string | undefined;
  readonly follow?: boolean | undefined;
  readonly previous?: boolean | undefined;
  readonly tail?: string | undefined;
  readonly write: (text: string) => void;
  readonly signal: AbortSignal;
}

export async function printLogs(connection: KubeConnection, options: LogsOptions): Promise<void> {
  const { namespace, follow, previous, tail, write, signal } = options;
  const pod = await podOf(connection, options);
  const container = options.container ?? defaultContainer(pod);
  const path =
    restPath({ group: '', version: 'v1', resource: 'pods', namespace, name: pod.metadata.name, subresource: 'log' }) +
    restQuery({ container, follow, previous, tailLines: tail === '-1' ? undefined : tail });
  const log = await connection.stream({ method: 'GET', path, accept: '*/*', signal });
  try {
    for await (const text of log.setEncoding('utf8') as AsyncIterable<string>) write(text);
  } catch (cause) {
    throw new OperatingError('API_UNREACHABLE', `the log broke off: ${errorMessageOf(cause)}`, { cause });
  }
}

function defaultContainer({ metadata, spec }: Pod): string | undefined {
  const names = spec.containers.map(({ name }) => name);
  const annotated = names.find((name) => name === metadata.annotations?.['kubectl.kubernetes.io/default-container']);
  if (annotated === undefined && names.length > 1)
    process.stderr.write(`Defaulted container "${names[0]}" out of: ${names.join(', ')}\n`);
  return annotated ?? names[0];
}

async function podOf(connection: KubeConnection, { of, namespace }: LogsOptions): Promise<Pod> {
  const get = async (target: Target) => bodyOrThrow(await connection.send({ method: 'GET', path: targetPath(target) }));
  const resources = await discoverResources(connection);
  const pods = findResource(resources, 'pods');
  const [target] = resolveTargets(resources, [of.includes('/') ? of : `pods/${of}`], { namespace }) as [Target];
  if (target.resource === pods) return (await get(target)) as Pod;
  const given = ((await get(target)) as { readonly spec?: { readonly selector?: object } }).spec?.selector ?? {};
  // The selector of a Service or ReplicationController (core group) is a plain label map, so wrap it in `matchLabels`.
  const labels = target.resource.group === '' ? { matchLabels: given } : given;
  const selector = labelSelectorText(compileLabelSelector(labels as LabelSelector));
  const items = selector
    ? ((await get({ resource: pods, namespace, selector })) as { items: readonly Pod[] }).items
    : [];
  const pod =
    items.find(({ metadata, status }) => status?.phase === 'Running' && !metadata.deletionTimestamp) ?? items[0];
  if (!pod) throw new OperatingError('NO_PODS', `${of} has no pods`);
  if (items.length > 1) process.stderr.write(`Found ${items.length} pods, using pod/${pod.metadata.name}\n`);
  return pod;
}
