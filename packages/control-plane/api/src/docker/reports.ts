/** Defines how the kubelet answers a pod's `DockerOptions` in the pod's status. */
/* oxlint-disable mechanisms/no-error-text -- a container's status has only a message for these facts, and this is its adapter */
import type { Pod } from '../object.ts';

const missingVolumesReason = 'ImageVolumesMissing';
const missingVolumesPrefix = "waiting for volumes for the image's VOLUME directories:";

/**
 * If the image declares VOLUME directories that have no mount, the kubelet reports them in the container's waiting
 * state. This object builds and parses that state. It applies to pods with `DockerOptions.imageVolumes`.
 */
export const missingImageVolumes = {
  reason: missingVolumesReason,
  /** Returns the waiting state that reports the given absolute paths as missing. */
  describe: (paths: readonly string[]) => ({
    reason: missingVolumesReason,
    message: [missingVolumesPrefix, ...paths.map((path) => encodeURI(path))].join(' '),
  }),
  /** Returns the VOLUME paths that the status of the pod's first container reports as missing. */
  read: ({ status }: Pod): readonly string[] => {
    const { reason, message = '' } = status?.containerStatuses?.[0]?.state?.waiting ?? {};
    if (reason !== missingVolumesReason) return [];
    return message.slice(missingVolumesPrefix.length).trim().split(' ').filter(Boolean).map(decodeURI);
  },
};

/**
 * The type of the pod condition that says whether the image has a HEALTHCHECK. A pod with `DockerOptions.healthcheck`
 * and no probes of its own has the condition once its first container exists.
 */
export const imageHealthcheckCondition = 'ImageHasHealthcheck';

/**
 * The type of the pod condition that is true until a replica's own health check has passed, or has finished `retries`
 * times. Until then the replica is not unhealthy, however long its checks take.
 */
export const healthcheckPendingCondition = 'HealthcheckPending';

/** The type of the pod condition that answers `DockerOptions.pausedContainer`. It has a message if the runtime failed. */
export const pausedCondition = 'ContainerPaused';

export const isPaused = ({ status }: Pod): boolean =>
  status?.conditions?.some((one) => one.type === pausedCondition && one.status === 'True') === true;

const missingBindSourceText = 'bind source path does not exist';

/** Part of a container's waiting message if the source of a mount with `mustExist` is missing. The words are Docker's. */
export const missingBindSource = {
  describe: (path: string): string => `${missingBindSourceText}: ${path}`,
  isIn: (message = ''): boolean => message.includes(missingBindSourceText),
};

const failedHookPrefix = 'the post_start hook failed';

/** The termination message of a container with Docker options that was stopped because its postStart hook failed. */
export const failedPostStartHook = {
  describe: (output: string): string => `${failedHookPrefix}: ${output}`,
  isIn: (message = ''): boolean => message.startsWith(failedHookPrefix),
};

/** Reads the runtime's message for a container with the reason `StartError`. */
export function readStartError(message: string): { readonly isMissing: boolean; readonly isAboutShell: boolean } {
  return { isMissing: /not found|no such file/i.test(message), isAboutShell: message.includes('"/bin/sh"') };
}
