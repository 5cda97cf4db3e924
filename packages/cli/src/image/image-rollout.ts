/** Restarts the workloads whose pods run an older image under a tag that was just rebuilt. */
import {
  type PodSpec,
  daemonSets,
  deployments,
  pods,
  statefulSets,
  labelSelectorText,
  compileLabelSelector,
} from '@flotilla/api';
import { type ApiClient, unlessNotFound } from '@flotilla/api-client';
import { tolerate } from '@flotilla/base';
import { formatImageName, parseImageName } from '@flotilla/oci';
import type { BuiltImage } from '@flotilla/oci/build';
import { withClient } from '../cluster-choice/with-client.ts';

export interface RolloutOptions {
  readonly kubeconfig: string;
  /**
   * True if the image is shared with all machines of the cluster. Kubelets then use it regardless of a pod's
   * imagePullPolicy.
   */
  readonly isShared: boolean;
  readonly report: (line: string) => void;
}

/** The pod template annotation that `kubectl rollout restart` sets to trigger a rollout. */
const restartedAt = 'kubectl.kubernetes.io/restartedAt';

export function restartImageUsers(image: BuiltImage, options: RolloutOptions): Promise<void> {
  return withClient(options.kubeconfig, async (api) => {
    await Promise.all(
      [deployments, statefulSets, daemonSets].map((kind) => rollKind(api, kind, { ...options, image })),
    );
  });
}

async function rollKind(
  api: ApiClient,
  kind: typeof deployments | typeof statefulSets | typeof daemonSets,
  { image, isShared, report }: RolloutOptions & { readonly image: BuiltImage },
): Promise<void> {
  const resource = api.resource(kind as typeof deployments);
  for (const { metadata, spec } of (await resource.list({})).items) {
    const users = usersIn(spec.template.spec, image);
    if (users.length === 0) continue;
    const { namespace = '', name } = metadata;
    const title = `${kind.kind.toLowerCase()} ${namespace}/${name}`;
    if (!isShared && users.some(({ imagePullPolicy }) => imagePullPolicy === 'Always')) {
      report(`WARNING: ${title} pulls its image from a registry: to use this one, set imagePullPolicy: IfNotPresent`);
      continue;
    }
    const { items } = await api
      .resource(pods)
      .list({ namespace, labelSelector: labelSelectorText(compileLabelSelector(spec.selector)) });
    const isBehind = items
      .filter((pod) => pod.metadata.deletionTimestamp === undefined)
      .flatMap(({ status }) => [...(status?.initContainerStatuses ?? []), ...(status?.containerStatuses ?? [])])
      .some((status) => users.some((user) => user.name === status.name) && !status.imageID.endsWith(image.id));
    if (!isBehind) continue;
    const body = { spec: { template: { metadata: { annotations: { [restartedAt]: new Date().toISOString() } } } } };
    if (await unlessNotFound(resource.patch({ namespace, name }, { type: 'application/merge-patch+json', body })))
      report(`restarted ${title}`);
  }
}

function usersIn(spec: PodSpec | undefined, { names }: BuiltImage) {
  return [...(spec?.initContainers ?? []), ...(spec?.containers ?? [])].filter(({ image = '' }) => {
    return tolerate(['IMAGE_NAME_INVALID'], () => names.includes(formatImageName(parseImageName(image)))) ?? false;
  });
}
