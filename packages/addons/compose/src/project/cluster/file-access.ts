/**
 * The files of a replica that does not run. A temporary pod gets the replica's image, volumes and writable layer, and only waits.
 * A layer serves one pod at a time, so whatever starts the service must end that pod first.
 */
import { type Pod, type StringMap, controllerReference, dockerAnnotations, isFinished, pods } from '@flotilla/api';
import { unlessNotFound } from '@flotilla/api-client';
import { OperatingError, sleep, systemClock } from '@flotilla/base';
import { buildPodTemplate } from '../../plan/pod-template.ts';
import { sharesLayerKey } from '../../plan/retention.ts';
import { isGlobal } from '../../plan/subject.ts';
import { hasWorkloadPerReplica } from '../../plan/workloads.ts';
import { slotLabel } from '../../stack-service/names.ts';
import type { StackService } from '../../stack-service/stack-service.ts';
import type { ServiceState, Site } from './project-state.ts';

/** On such a pod: the name of its StackService. */
const filesOfLabel = 'compose.flotilla.dev/files-of';
/** On a StackService that was stopped: the ID of the image that its replicas ran. */
const lastImageAnnotation = 'compose.flotilla.dev/last-image-id';
/** The pod of a command that was killed ends by itself after this long. */
const lifetimeSeconds = 6 * 3600;
const pollMs = 100;
/** The annotations of a replica that decide which files it sees, and with which owners. */
const keptAnnotations: readonly string[] = [
  dockerAnnotations.keptLayer,
  dockerAnnotations.user,
  dockerAnnotations.fillVolumes,
  dockerAnnotations.keepId,
  dockerAnnotations.protectedClaims,
];

/** Returns the ID of the image that a replica ran last, if that is known. Its tag may name another one by now. */
export function findLastImageId({ object, pods: own }: ServiceState, index: number): string | undefined {
  return own[index - 1]?.status?.containerStatuses?.[0]?.imageID || object.metadata.annotations?.[lastImageAnnotation];
}

/** Returns the annotation by which `findLastImageId` works once the service has no pods. */
export function recordLastImage(service: ServiceState): StringMap {
  const id = findLastImageId(service, 1);
  return id === undefined ? {} : { [lastImageAnnotation]: id };
}

/**
 * Returns the pod that has the files of a replica.
 * @param index the replica, counted from 1
 * @param imageId an image that the node must already have. Default: the one that the service's tag names
 * @throws OperatingError `COMPOSE_NOT_UP` if the cluster does not know where that replica's files are
 */
export function buildFilesPod({ object, pods: ended }: ServiceState, index: number, imageId?: string): Pod {
  const { metadata, status } = object;
  const spec = status?.currentSpec;
  const last = ended[index - 1];
  const cluster = { nodes: [], hasManagers: false, hasVirtualIps: false };
  const subject = spec && { namespace: metadata.namespace, name: metadata.name, spec, cluster, volumes: status };
  const hasLayerPerReplica = subject && hasWorkloadPerReplica(subject) && !sharesLayerKey(subject);
  const isKnown = subject && !isGlobal(spec) && (hasLayerPerReplica || (spec.replicas ?? 1) === 1);
  if (!isKnown || index > (spec.replicas ?? 1))
    throw new OperatingError('COMPOSE_NOT_UP', `replica ${index} of ${metadata.name} must run for this: start it`);
  const slot = hasWorkloadPerReplica(subject) ? (last?.metadata.labels?.[slotLabel] ?? String(index)) : undefined;
  const template = buildPodTemplate(subject, slot);
  const { volumes, affinity, securityContext, imagePullSecrets } = template.spec ?? {};
  const own = template.spec?.containers[0];
  const annotations = Object.entries(template.metadata?.annotations ?? {}).filter(([key]) =>
    keptAnnotations.includes(key),
  );
  // The pod runs the image's programs, which must not get a network that their service is kept from.
  if (spec.task.networkMode === 'loopback' || spec.task.networkMode === 'service')
    annotations.push([dockerAnnotations.options, JSON.stringify({ network: 'loopback' })]);
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: {
      namespace: metadata.namespace,
      name: '',
      generateName: `${metadata.name}-files-`,
      labels: { [filesOfLabel]: metadata.name },
      annotations: {
        ...Object.fromEntries(annotations),
        [dockerAnnotations.stopTimeout]: '0',
        [dockerAnnotations.visitsLayer]: 'true',
      },
      ownerReferences: [{ ...controllerReference(object), blockOwnerDeletion: undefined }],
    },
    spec: {
      containers: [
        {
          name: 'files',
          image: imageId ?? own?.image,
          imagePullPolicy: imageId === undefined ? 'IfNotPresent' : 'Never',
          command: ['sh', '-c', 'read line'],
          stdin: true,
          // PUID and the like decide how the runtime maps the owners of files.
          env: own?.env,
          volumeMounts: own?.volumeMounts,
          securityContext: own?.securityContext,
        },
      ],
      volumes,
      // The node may not allow the service's sysctls without its other settings.
      securityContext: securityContext && { ...securityContext, sysctls: undefined },
      imagePullSecrets,
      nodeName: last?.spec.nodeName,
      affinity: affinity?.nodeAffinity && { nodeAffinity: affinity.nodeAffinity },
      restartPolicy: 'Never',
      activeDeadlineSeconds: lifetimeSeconds,
      enableServiceLinks: false,
      automountServiceAccountToken: false,
    },
  };
}

/** Whether a pod of `buildFilesPod` may exist for the service. */
export function isAtRest({ object, pods: own }: ServiceState): boolean {
  return object.spec.stopped === true || (own.length > 0 && own.every(isFinished));
}

/** Deletes the pods that have the files of a service, and waits until they are gone. */
export async function releaseFiles({ api, namespace }: Site, { metadata }: StackService): Promise<void> {
  const resource = api.resource(pods);
  const list = async () =>
    (await resource.list({ namespace, labelSelector: `${filesOfLabel}=${metadata.name}` })).items;
  for (let left = await list(); left.length > 0; left = await list()) {
    for (const pod of left) if (!pod.metadata.deletionTimestamp) await unlessNotFound(resource.delete(pod.metadata));
    await sleep(systemClock, pollMs);
  }
}
