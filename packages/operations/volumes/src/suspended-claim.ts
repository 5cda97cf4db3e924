/**
 * Implements `flotilla volume clean` and `resume` for a claim that has filled its disk. Unlike the other operations,
 * they need only the rights of a tenant in the claim's namespace.
 */
import { randomUUID } from 'node:crypto';
import {
  type Pod,
  claimNamesOf,
  cleansClaimAnnotation,
  isCleanupPod,
  isFinished,
  persistentVolumeClaims,
  pods,
  resumeClaimAnnotation,
} from '@flotilla/api';
import { unlessNotFound } from '@flotilla/api-client';
import { waitUntil } from '@flotilla/base';
import { getClaim } from './claim-state.ts';
import { type ClaimName, type VolumeContext, unusableClaimError } from './context.ts';

/** Lets a suspended claim's pods start again. @throws OperatingError `VOLUME_UNUSABLE` if the claim does not exist */
export async function resumeClaim(context: VolumeContext, claim: ClaimName): Promise<void> {
  const { api, signal } = context;
  await getClaim(context, claim);
  const body = { metadata: { annotations: { [resumeClaimAnnotation]: randomUUID() } } };
  await api.resource(persistentVolumeClaims).patch(claim, { type: 'application/merge-patch+json', body }, { signal });
}

export interface Cleanup {
  readonly command: readonly string[];
  /** Default: the image of a container that mounts the claim. */
  readonly image?: string | undefined;
  /** Called with the name of the pod when its command has ended, before the pod is deleted. */
  showLog(podName: string): Promise<void>;
}

/**
 * Runs a command in a new pod, as the user of the claim's pods, with the claim as its working directory.
 * @throws OperatingError `VOLUME_UNUSABLE` if no image is known or the command fails, `NOT_READY` if no pod starts
 */
export async function cleanClaim(context: VolumeContext, claim: ClaimName, cleanup: Cleanup): Promise<void> {
  const { api, signal } = context;
  await getClaim(context, claim);
  const { items } = await api.resource(pods).list({ namespace: claim.namespace, signal });
  const users = items
    .filter((one) => claimNamesOf(one).includes(claim.name) && !isCleanupPod(one))
    .sort((a, b) => (a.metadata.creationTimestamp ?? '').localeCompare(b.metadata.creationTimestamp ?? ''));
  const model = users.findLast(({ status }) => status?.reason === 'Evicted') ?? users.at(-1);
  let pod = await api.resource(pods).create(buildCleanupPod(claim, model, cleanup), { signal });
  const at = { namespace: claim.namespace, name: pod.metadata.name };
  try {
    await waitUntil(context, async ({ noteProgress }) => {
      pod = await api.resource(pods).get(at, { signal });
      const { running, waiting } = pod.status?.containerStatuses?.[0]?.state ?? {};
      if (running) noteProgress();
      return isFinished(pod)
        ? undefined
        : `pod ${at.name} has not finished${waiting?.message ? `: ${waiting.message}` : ''}`;
    });
    const { phase, message, containerStatuses } = pod.status ?? {};
    const ended = containerStatuses?.[0]?.state?.terminated;
    if (ended && message === undefined) await cleanup.showLog(at.name);
    if (phase !== 'Succeeded')
      throw unusableClaimError(
        claim,
        `was not cleaned: ${message ?? ended?.message ?? `the command exited with ${ended?.exitCode}`}`,
      );
  } finally {
    await unlessNotFound(api.resource(pods).delete(at));
  }
}

function buildCleanupPod(claim: ClaimName, model: Pod | undefined, { command, image }: Cleanup): Pod {
  const {
    volumes,
    containers = [],
    securityContext,
    imagePullSecrets,
    nodeName,
    hostUsers,
    tolerations = [],
  } = model?.spec ?? {};
  const volume = volumes?.find(({ persistentVolumeClaim }) => persistentVolumeClaim?.claimName === claim.name);
  const own =
    containers.find(({ volumeMounts }) => volumeMounts?.some(({ name }) => name === volume?.name)) ?? containers[0];
  if (image === undefined && !own)
    throw unusableClaimError(claim, 'has no pod whose image could be used: give --image');
  const container = {
    name: 'clean',
    image: image ?? own?.image,
    imagePullPolicy: 'IfNotPresent',
    command,
    workingDir: '/volume',
    volumeMounts: [{ name: 'volume', mountPath: '/volume' }],
    securityContext: own?.securityContext,
    // A ResourceQuota may require all four.
    resources: { requests: { cpu: '10m', memory: '16Mi' }, limits: { cpu: '500m', memory: '128Mi' } },
  };
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: {
      namespace: claim.namespace,
      name: `clean-${randomUUID().slice(0, 8)}`,
      annotations: { [cleansClaimAnnotation]: 'true' },
    },
    spec: {
      containers: [container],
      volumes: [{ name: 'volume', persistentVolumeClaim: { claimName: claim.name } }],
      restartPolicy: 'Never',
      automountServiceAccountToken: false,
      // A time limit means nothing to so short a pod, and a huge one would have been rounded when it was read.
      tolerations: [
        ...tolerations.map(({ tolerationSeconds: _seconds, ...unlimited }) => unlimited),
        { key: 'node.kubernetes.io/disk-pressure', operator: 'Exists' },
      ],
      securityContext,
      imagePullSecrets,
      hostUsers,
      nodeName,
    },
  };
}
