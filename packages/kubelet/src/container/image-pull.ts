/**
 * Pulls a container's image according to its pull policy, with Kubernetes' events and waiting reasons. A runtime without
 * images runs host programs, whatever the image is called; a runtime that can do both falls back to the host's program
 * if the image is unavailable.
 */
import type { Container, Pod } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { codeOf, messageOf, type Clock } from '@flotilla/base';
import type { AuthConfig, Image, ImageService, PodSandboxConfig } from '@flotilla/cri';
import { type Credentials, credentialsFor, ownCredentials, parseDockerConfig, parseImageName } from '@flotilla/oci';
import type { Waiting } from '../status/container-statuses.ts';
import { readConfigObject } from '../pod/config-objects.ts';
import type { RecordPodEvent } from '../pod/pod-events.ts';

export interface ImageRequest {
  readonly pod: Pod;
  readonly container: Container;
  readonly sandboxConfig: PodSandboxConfig;
  readonly signal: AbortSignal;
}

export type ImageOutcome =
  /** `imageRef` is empty for a host program. */
  | { readonly imageRef: string; readonly image?: Image | undefined }
  /** The image is unavailable for now. */
  | { readonly retry: Waiting };

/** The images of one pod. */
export interface ImagePuller {
  ensure(request: ImageRequest): Promise<ImageOutcome>;
}

export interface ImagePullerOptions {
  /** Undefined for a runtime without images. */
  readonly images: ImageService | undefined;
  /** Reads the pod's `imagePullSecrets`. */
  readonly client: ApiClient;
  readonly recordEvent: RecordPodEvent;
  readonly clock: Clock;
  /** Whether a container can run this host program without an image. */
  hasProgram(program: string): boolean;
}

/** The pull back-off: 10 s, 20 s, … 5 min. */
const initialDelayMs = 10_000;
const maxDelayMs = 300_000;
/** For this long a pod shows why the pull failed. After that it shows the back-off. */
const reasonShownMs = 5_000;

interface FailedPull {
  readonly delayMs: number;
  readonly failedAtMs: number;
  readonly retry: Waiting;
}

const reasons: Readonly<Record<string, string>> = {
  IMAGE_NAME_INVALID: 'InvalidImageName',
  REGISTRY_UNAVAILABLE: 'RegistryUnavailable',
};

export function createImagePuller(options: ImagePullerOptions): ImagePuller {
  const { images, recordEvent, clock, hasProgram } = options;
  /** The last failed pull of each image; the next pull of that image waits for `delayMs`. */
  const failures = new Map<string, FailedPull>();

  const fail = (pod: Pod, retry: Waiting): ImageOutcome => {
    recordEvent(pod, { type: 'Warning', reason: 'Failed', message: `Error: ${retry.reason}` });
    return { retry };
  };

  /** Undefined if the container has no `command`, or the host lacks that program. */
  const hostProgram = ({ command = [] }: Container): string | undefined => {
    const [program] = command;
    return program !== undefined && hasProgram(program) ? program : undefined;
  };

  /** Falls back to the host's program, with one event per failure. */
  const fallBack = ({ pod, container }: ImageRequest, why: string): ImageOutcome | undefined => {
    const program = hostProgram(container);
    if (program === undefined) return undefined;
    const message = `Failed to pull image "${container.image}", running the host's "${program}" instead: ${why}`;
    recordEvent(pod, { type: 'Warning', reason: 'MachineProgramUsed', message });
    return { imageRef: '' };
  };

  /** Tries each matching credential until the registry accepts one. */
  const pullWith = async (service: ImageService, request: ImageRequest): Promise<string> => {
    const { container, sandboxConfig, signal } = request;
    const image = { image: container.image ?? '' };
    const secrets = await readPullSecrets(options, request.pod, signal);
    const found = credentialsFor(parseImageName(image.image), [...secrets, ownCredentials()]);
    const credentials: readonly (AuthConfig | undefined)[] = found.length > 0 ? found : [undefined];
    let failure: unknown;
    for (const auth of credentials) {
      try {
        const pulled = await service.pullImage(
          { image, sandbox_config: sandboxConfig, ...(auth && { auth }) },
          { signal },
        );
        return pulled.image_ref;
      } catch (error) {
        failure = error;
        if (signal.aborted || codeOf(error) !== 'IMAGE_PULL_FAILED') break;
      }
    }
    throw failure;
  };

  const pull = async (service: ImageService, request: ImageRequest): Promise<ImageOutcome> => {
    const { pod, container, signal } = request;
    const { image = '' } = container;
    const failed = failures.get(image);
    const sinceMs = clock.monotonicMs() - (failed?.failedAtMs ?? 0);
    if (failed && sinceMs < failed.delayMs) {
      if (hostProgram(container) !== undefined) return { imageRef: '' };
      if (sinceMs < reasonShownMs) return { retry: failed.retry };
      const message = `Back-off pulling image "${image}"`;
      recordEvent(pod, { type: 'Normal', reason: 'BackOff', message });
      return fail(pod, { reason: 'ImagePullBackOff', message });
    }
    recordEvent(pod, { type: 'Normal', reason: 'Pulling', message: `Pulling image "${image}"` });
    const startedAtMs = clock.monotonicMs();
    try {
      const imageRef = await pullWith(service, request);
      failures.delete(image);
      const seconds = ((clock.monotonicMs() - startedAtMs) / 1000).toFixed(3);
      const pulled = (await service.imageStatus({ image: { image: imageRef } })).image;
      const size = pulled ? ` Image size: ${pulled.size} bytes.` : '';
      const message = `Successfully pulled image "${image}" in ${seconds}s (${seconds}s including waiting).${size}`;
      recordEvent(pod, { type: 'Normal', reason: 'Pulled', message });
      return { imageRef, image: pulled };
    } catch (error) {
      if (signal.aborted) throw error;
      const delayMs = failed ? Math.min(maxDelayMs, failed.delayMs * 2) : initialDelayMs;
      const retry = { reason: reasons[codeOf(error) ?? ''] ?? 'ErrImagePull', message: messageOf(error) };
      failures.set(image, { delayMs, failedAtMs: clock.monotonicMs(), retry });
      const fallback = fallBack(request, messageOf(error));
      if (fallback) return fallback;
      const message = `Failed to pull image "${image}": ${messageOf(error)}`;
      recordEvent(pod, { type: 'Warning', reason: 'Failed', message });
      return fail(pod, retry);
    }
  };

  return {
    async ensure(request) {
      const { pod, container } = request;
      const { image = '', imagePullPolicy: policy } = container;
      if (!images) return { imageRef: image };
      let present: Image | undefined;
      try {
        present = (await images.imageStatus({ image: { image } })).image;
      } catch (error) {
        if (codeOf(error) !== 'IMAGE_NAME_INVALID') throw error;
        recordEvent(pod, { type: 'Warning', reason: 'InspectFailed', message: messageOf(error) });
        return fail(pod, { reason: 'InvalidImageName', message: messageOf(error) });
      }
      if (present && policy !== 'Always') {
        const message = `Container image "${image}" already present on machine`;
        recordEvent(pod, { type: 'Normal', reason: 'Pulled', message });
        return { imageRef: present.id, image: present };
      }
      if (policy !== 'Never') return pull(images, request);
      const message = `Container image "${image}" is not present with pull policy of Never`;
      const fallback = fallBack(request, 'the image is not present and the pull policy is Never');
      if (fallback) return fallback;
      recordEvent(pod, { type: 'Warning', reason: 'ErrImageNeverPull', message });
      return fail(pod, { reason: 'ErrImageNeverPull', message });
    },
  };
}

/** Pulls the image volumes that a container mounts. @returns their image IDs by volume name */
export async function ensureVolumeImages(
  puller: ImagePuller,
  request: ImageRequest,
): Promise<{ readonly volumeImages: ReadonlyMap<string, string> } | { readonly retry: Waiting }> {
  const { pod, container } = request;
  const volumeImages = new Map<string, string>();
  for (const { name, image } of pod.spec.volumes ?? []) {
    if (!image || container.volumeMounts?.some((mount) => mount.name === name) !== true) continue;
    const { reference = '', pullPolicy = 'IfNotPresent' } = image;
    // Without a command, no host program can stand in for the image.
    const outcome = await puller.ensure({
      ...request,
      container: { ...container, image: reference, imagePullPolicy: pullPolicy, command: [] },
    });
    if ('retry' in outcome) return outcome;
    volumeImages.set(name, outcome.imageRef);
  }
  return { volumeImages };
}

/** The keys of the two Secret types that hold a Docker config. */
const dockerConfigKeys = ['.dockerconfigjson', '.dockercfg'];

/** A missing or malformed Secret only causes an event: the image may not need it. */
async function readPullSecrets(
  { client, recordEvent }: ImagePullerOptions,
  pod: Pod,
  signal: AbortSignal,
): Promise<readonly Credentials[]> {
  const namespace = pod.metadata.namespace ?? 'default';
  const found: Credentials[] = [];
  const unusable: string[] = [];
  for (const { name = '' } of pod.spec.imagePullSecrets ?? []) {
    const secret = { kind: 'secret', namespace, name, optional: true } as const;
    const values = (await readConfigObject(client, secret, signal))?.values;
    const text = dockerConfigKeys.map((key) => values?.get(key)).find((value) => value !== undefined);
    const credentials = text && parseDockerConfig(text.toString());
    if (credentials) found.push(credentials);
    else unusable.push(name);
  }
  if (unusable.length > 0) {
    const message =
      `Unable to retrieve some image pull secrets (${unusable.join(', ')}); ` +
      'attempting to pull the image may not succeed.';
    recordEvent(pod, { type: 'Warning', reason: 'FailedToRetrieveImagePullSecret', message });
  }
  return found;
}
