/** Implements `flotilla logs`, which prints the log of a pod's container. */
import { StringDecoder } from 'node:string_decoder';
import { ApiError, type LabelSelector, type Pod, labelSelectorText, compileLabelSelector } from '@flotilla/api';
import { discoverResources, streamPodLog } from '@flotilla/api-client/rest';
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { type ApiClient, isUnreachable } from '@flotilla/api-client';
import { findResource } from '@flotilla/cluster/kube';
import { type Target, resolveTargets } from './targets.ts';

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

export async function printLogs(client: ApiClient, options: LogsOptions): Promise<void> {
  const { namespace, follow, previous, tail, write, signal } = options;
  const pod = await podOf(client, options);
  const container = options.container ?? defaultContainer(pod);
  const query = { container, follow, previous, tailLines: tail === '-1' ? undefined : tail };
  const decoder = new StringDecoder();
  try {
    for await (const bytes of streamPodLog(client, { namespace, name: pod.metadata.name }, { query, signal }))
      write(decoder.write(bytes));
    write(decoder.end());
  } catch (cause) {
    if (cause instanceof ApiError || isUnreachable(cause)) throw cause;
    throw new OperatingError('LOG_INTERRUPTED', `the log broke off: ${errorMessageOf(cause)}`, { cause });
  }
}

function defaultContainer({ metadata, spec }: Pod): string | undefined {
  const names = spec.containers.map(({ name }) => name);
  const annotated = names.find((name) => name === metadata.annotations?.['kubectl.kubernetes.io/default-container']);
  if (annotated === undefined && names.length > 1)
    process.stderr.write(`Defaulted container "${names[0]}" out of: ${names.join(', ')}\n`);
  return annotated ?? names[0];
}

async function podOf(client: ApiClient, { of, namespace }: LogsOptions): Promise<Pod> {
  const { allVersions: resources } = await discoverResources(client);
  const pods = findResource(resources, 'pods');
  const [target] = resolveTargets(resources, [of.includes('/') ? of : `pods/${of}`], { namespace }) as [Target];
  const object = await client.resource(target.resource).get({ namespace, name: target.name ?? '' });
  if (target.resource === pods) return object as Pod;
  const given = (object as { readonly spec?: { readonly selector?: object } }).spec?.selector ?? {};
  // The selector of a Service or ReplicationController (core group) is a plain label map, so wrap it in `matchLabels`.
  const labels = target.resource.group === '' ? { matchLabels: given } : given;
  const selector = labelSelectorText(compileLabelSelector(labels as LabelSelector));
  const items = selector
    ? ((await client.resource(pods).list({ namespace, labelSelector: selector })).items as readonly Pod[])
    : [];
  const pod =
    items.find(({ metadata, status }) => status?.phase === 'Running' && !metadata.deletionTimestamp) ?? items[0];
  if (!pod) throw new OperatingError('NO_PODS', `${of} has no pods`);
  if (items.length > 1) process.stderr.write(`Found ${items.length} pods, using pod/${pod.metadata.name}\n`);
  return pod;
}
