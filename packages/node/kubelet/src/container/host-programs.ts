/**
 * Decides which containers run the host's programs instead of an image. These are the containers with the image `none`
 * and, with `--image-fallback`, those whose image is unavailable.
 *
 * Such a container can read the host's /usr and /opt with the kubelet's permissions, much like through a hostPath
 * volume. Pod Security admission cannot detect that, so the kubelet refuses to run such a container in a namespace that
 * enforces `baseline` or `restricted`.
 */
import type { Pod } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { errorMessageOf } from '@flotilla/base';
import { type NodeRuntime, hostImage } from '@flotilla/cri';
import type { RecordPodEvent } from '../pod/pod-events.ts';
import { readEnforcedLevel } from '../pod/pod-security.ts';
import type { ImageOutcome, ImagePuller, ImageRequest } from './image-pull.ts';

export interface HostProgramOptions {
  readonly runtime: Pick<NodeRuntime, 'hasProgram'>;
  readonly imageFallback: boolean;
  readonly client: ApiClient;
  readonly recordEvent: RecordPodEvent;
}

/** Wraps the image puller of one pod, so that its containers can run host programs instead of an image. */
export function withHostPrograms(puller: ImagePuller, options: HostProgramOptions): ImagePuller {
  const { runtime, imageFallback, client, recordEvent } = options;
  if (runtime.hasProgram === undefined) return puller;
  /**
   * True once the pod has passed the Pod Security check. As with admission, a label that is added to the namespace
   * later does not affect the pod.
   */
  let isAllowed = false;

  const useHost = async ({ pod, signal }: ImageRequest): Promise<ImageOutcome> => {
    const why = isAllowed ? undefined : await refusalOf(client, pod, signal);
    isAllowed = why === undefined;
    if (why === undefined) return { imageRef: hostImage };
    const retry = { reason: 'HostProgramsRefused', message: `The container can't run the host's programs: ${why}` };
    recordEvent(pod, { type: 'Warning', ...retry });
    return { retry };
  };

  return {
    async ensure(request) {
      const { pod, container } = request;
      if (container.image === hostImage) return useHost(request);
      const [program] = container.command ?? [];
      const isOptional = imageFallback && program !== undefined && runtime.hasProgram?.(program) === true;
      const outcome = await puller.ensure({ ...request, isOptional });
      if (!isOptional || !('retry' in outcome)) return outcome;
      const fallback = await useHost(request);
      if ('retry' in fallback) return fallback;
      const message = `Failed to pull image "${container.image}", running the host's "${program}" instead: ${outcome.retry.message}`;
      recordEvent(pod, { type: 'Warning', reason: 'MachineProgramUsed', message });
      return fallback;
    },
  };
}

/** Returns the reason why the pod must not access the host's files, or undefined if it may. */
async function refusalOf(client: ApiClient, pod: Pod, signal: AbortSignal): Promise<string | undefined> {
  try {
    const level = await readEnforcedLevel(client, pod, signal);
    if (level === undefined) return undefined;
    return `namespace "${pod.metadata.namespace}" enforces the Pod Security level "${level}"; use a real image`;
  } catch (error) {
    if (signal.aborted) throw error;
    return `the Pod Security level of its namespace is unknown: ${errorMessageOf(error)}`;
  }
}
