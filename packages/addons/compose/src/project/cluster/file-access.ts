/**
 * Provides access to the files of a replica that is not running. A temporary, idle pod is started with the replica's
 * image, volumes and writable layer. Only one pod can use a writable layer at a time, so any command that starts the
 * service must first delete the temporary pod.
 */
import { hasWorkloadPerReplica } from '../../plan/retention.ts';
import {
  type Label,
  type Pod,
  controllerReference,
  dockerOptionsOf,
  encodeDockerOptions,
  isFinished,
  keepIdAnnotation,
  pods,
} from '@flotilla/api';
import { unlessNotFound } from '@flotilla/api-client';
import { OperatingError, poll, systemClock } from '@flotilla/base';
import { buildPodTemplate } from '../../plan/pod-template.ts';
import { isGlobal } from '../../plan/subject.ts';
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

/**
 * The `activeDeadlineSeconds` of a file access pod. It ends the pod if the command that created it was killed before
 * cleaning up.
 */
const lifetimeSeconds = 6 * 3600;
const pollMs = 100;

/**
 * Builds a temporary pod that has the same files as one replica of a service.
 * @param index the number of the replica, starting at 1
 * @throws OperatingError `COMPOSE_NOT_UP` if the location of that replica's files cannot be determined
 */
export function buildFilesPod({ object, pods: ended }: ServiceState, index: number): Pod {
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
  const { replica, user, filledVolumes, protectedClaims, mounts, network } = dockerOptionsOf(template);
  const keepId = template.metadata?.annotations?.[keepIdAnnotation];
  const annotations = encodeDockerOptions({
    replica: replica && { ...replica, isVisitor: true },
    user,
    filledVolumes,
    protectedClaims,
    mounts,
    // The pod runs programs from the service's image, which must not gain more network access than the service has.
    network: network && 'loopback',
    stopTimeoutSeconds: 0,
  });
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: {
      namespace: metadata.namespace,
      name: '',
      generateName: `${metadata.name}-files-`,
      labels: { [filesOfLabel]: metadata.name },
      annotations: { ...annotations, ...(keepId && { [keepIdAnnotation]: keepId }) },
      ownerReferences: [{ ...controllerReference(object), blockOwnerDeletion: undefined }],
    },
    spec: {
      containers: [
        {
          name: 'files',
          image: own?.image,
          imagePullPolicy: 'IfNotPresent',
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
  await poll(
    async () => {
      const { items } = await resource.list({ namespace, labelSelector: `${filesOfLabel}=${metadata.name}` });
      for (const pod of items) if (!pod.metadata.deletionTimestamp) await unlessNotFound(resource.delete(pod.metadata));
      return items.length === 0;
    },
    { clock: systemClock, interval: pollMs },
  );
}
