/**
 * Provides access to the files of a replica that is not running. A temporary, idle pod is started with the replica's
 * image, volumes and writable layer. Only one pod can use a writable layer at a time, so any command that starts the
 * service must first delete the temporary pod.
 */
import {
  type Annotation,
  type Label,
  type Pod,
  type StringMap,
  controllerReference,
  dockerAnnotations,
  isFinished,
  pods,
} from '@flotilla/api';
import { unlessNotFound } from '@flotilla/api-client';
import { OperatingError, sleep, systemClock } from '@flotilla/base';
import { buildPodTemplate } from '../../plan/pod-template.ts';
import { isGlobal } from '../../plan/subject.ts';
import { hasWorkloadPerReplica } from '../../plan/workloads.ts';
import { slotLabel } from '../../stack-service/names.ts';
import type { StackService } from '../../stack-service/stack-service.ts';
import type { ServiceState, Site } from './project-state.ts';

/**
 * The label that marks a temporary pod through which a service's files are accessed. Its value is the name of that
 * StackService.
 */
const filesOfLabel = 'compose.flotilla.dev/files-of' satisfies Label<{
  on: 'Pod';
  value: 'text';
  writer: 'tenant';
  isPublic: false;
}>;
/** The annotation on a stopped StackService that records the ID of the image that its replicas last ran. */
const lastImageAnnotation = 'compose.flotilla.dev/last-image-id' satisfies Annotation<{
  on: 'StackService';
  value: 'text';
  writer: 'tenant';
  isPublic: false;
}>;
/**
 * The `activeDeadlineSeconds` of a file access pod. It ends the pod if the command that created it was killed before
 * cleaning up.
 */
const lifetimeSeconds = 6 * 3600;
const pollMs = 100;
/**
 * The replica annotations that are copied to the file access pod, because they determine which files the pod sees and
 * who owns them.
 */
const keptAnnotations: readonly string[] = [
  dockerAnnotations.keptLayer,
  dockerAnnotations.user,
  dockerAnnotations.fillVolumes,
  dockerAnnotations.keepId,
  dockerAnnotations.protectedClaims,
];

/**
 * Returns the ID of the image that a replica last ran, or undefined if it is unknown. The service's image tag may point
 * to a different image by now.
 */
export function findLastImageId({ object, pods: own }: ServiceState, index: number): string | undefined {
  return own[index - 1]?.status?.containerStatuses?.[0]?.imageID || object.metadata.annotations?.[lastImageAnnotation];
}

/**
 * Returns an annotation that records the service's current image ID, so that `findLastImageId` still works after the
 * service's pods are deleted.
 */
export function recordLastImage(service: ServiceState): StringMap {
  const id = findLastImageId(service, 1);
  return id === undefined ? {} : { [lastImageAnnotation]: id };
}

/**
 * Builds a temporary pod that has the same files as one replica of a service.
 * @param index the number of the replica, starting at 1
 * @param imageId the ID of an image that is already on the node. Default: the service's image tag.
 * @throws OperatingError `COMPOSE_NOT_UP` if the location of that replica's files cannot be determined
 */
export function buildFilesPod({ object, pods: ended }: ServiceState, index: number, imageId?: string): Pod {
  const { metadata, status } = object;
  const spec = status?.currentSpec;
  const last = ended[index - 1];
  const cluster = { nodes: [], hasManagers: false, hasVirtualIps: false };
  const subject = spec && { namespace: metadata.namespace, name: metadata.name, spec, cluster, volumes: status };
  const hasLayerPerReplica = subject && hasWorkloadPerReplica(subject);
  const isKnown = subject && !isGlobal(spec) && (hasLayerPerReplica || (spec.replicas ?? 1) === 1);
  if (!isKnown || index > (spec.replicas ?? 1))
    throw new OperatingError(
      'COMPOSE_NOT_UP',
      `replica ${index} of ${metadata.name} must be running for this command: start it`,
    );
  const slot = hasWorkloadPerReplica(subject) ? (last?.metadata.labels?.[slotLabel] ?? String(index)) : undefined;
  const template = buildPodTemplate(subject, slot);
  const { volumes, affinity, securityContext, imagePullSecrets } = template.spec ?? {};
  const own = template.spec?.containers[0];
  const annotations = Object.entries(template.metadata?.annotations ?? {}).filter(([key]) =>
    keptAnnotations.includes(key),
  );
  // Give the pod only a loopback interface if the service has no network access of its own. The pod runs programs from
  // the service's image, which must not gain more network access than the service has.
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
          // Copy the environment, because variables such as PUID determine how the runtime maps file ownership.
          env: own?.env,
          volumeMounts: own?.volumeMounts,
          securityContext: own?.securityContext,
        },
      ],
      volumes,
      // Drop the sysctls, because the node may reject them without the service's other settings, which this pod does
      // not have.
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

/**
 * Returns true if the service is stopped or all its pods have finished. Only then can a file access pod from
 * `buildFilesPod` exist for it.
 */
export function isAtRest({ object, pods: own }: ServiceState): boolean {
  return object.spec.stopped === true || (own.length > 0 && own.every(isFinished));
}

/** Deletes the temporary file access pods of a service, and waits until they no longer exist. */
export async function releaseFiles({ api, namespace }: Site, { metadata }: StackService): Promise<void> {
  const resource = api.resource(pods);
  const list = async () =>
    (await resource.list({ namespace, labelSelector: `${filesOfLabel}=${metadata.name}` })).items;
  for (let left = await list(); left.length > 0; left = await list()) {
    for (const pod of left) if (!pod.metadata.deletionTimestamp) await unlessNotFound(resource.delete(pod.metadata));
    await sleep(systemClock, pollMs);
  }
}
