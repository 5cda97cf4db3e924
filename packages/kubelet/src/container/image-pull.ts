/**
 * Brings a container's image to the node, as the container's pull policy says, with the events and reasons that
 * Kubernetes' users know. A runtime without images runs the machine's own programs, whatever the image is called; a
 * runtime that can do both falls back to them when an image is unavailable.
 */
import type { Container, Pod } from '@flotilla/api';
import { codeOf, messageOf } from '@flotilla/base';
import type { AuthConfig, Image, ImageService, PodSandboxConfig } from '@flotilla/cri';
import { credentialsFor, ownCredentials, parseImageName } from '@flotilla/oci';
import type { Waiting } from '../status/container-statuses.ts';
import { readPullSecrets } from './pull-secrets.ts';
import { recordAbout, type PodSurroundings } from '../worker/surroundings.ts';

export interface ImageRequest {
  readonly pod: Pod;
  readonly container: Container;
  readonly sandboxConfig: PodSandboxConfig;
  readonly signal: AbortSignal;
}

export type ImageOutcome =
  /** The image that the runtime makes the container from; empty for the machine's programs. */
  | { readonly imageRef: string; readonly image?: Image | undefined }
  /** The image is unavailable for now. */
  | { readonly retry: Waiting };

/** The images of one pod. */
export interface ImagePuller {
  ensure(request: ImageRequest): Promise<ImageOutcome>;
}

/** After a pull that failed, the next one waits for 10 s, 20 s, … 5 min. */
const initialDelayMs = 10_000;
const mostDelayMs = 300_000;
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

export function createImagePuller(surroundings: PodSurroundings): ImagePuller {
  const { images, clock } = surroundings;
  /** The last failed pull of each image; the next pull of that image waits for `delayMs`. */
  const failures = new Map<string, FailedPull>();

  const refuse = (pod: Pod, retry: Waiting): ImageOutcome => {
    recordAbout(surroundings, pod, { type: 'Warning', reason: 'Failed', message: `Error: ${retry.reason}` });
    return { retry };
  };

  /** Undefined when the machine lacks the program too, or the container names none. */
  const machineProgram = ({ command = [] }: Container): string | undefined => {
    const [program] = command;
    return program !== undefined && surroundings.hasProgram(program) ? program : undefined;
  };

  /** Falls back to the machine's program, and reports that once for each failure. */
  const replace = ({ pod, container }: ImageRequest, why: string): ImageOutcome | undefined => {
    const program = machineProgram(container);
    if (program === undefined) return undefined;
    const message = `Image "${container.image}" can't be had, so the machine's own "${program}" runs: ${why}`;
    recordAbout(surroundings, pod, { type: 'Warning', reason: 'MachineProgramUsed', message });
    return { imageRef: '' };
  };

  /** Tries one credential after another, as long as the registry refuses them. */
  const pullWith = async (service: ImageService, request: ImageRequest): Promise<string> => {
    const { container, sandboxConfig, signal } = request;
    const image = { image: container.image ?? '' };
    const secrets = await readPullSecrets(surroundings, request.pod, signal);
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
      if (machineProgram(container) !== undefined) return { imageRef: '' };
      if (sinceMs < reasonShownMs) return { retry: failed.retry };
      const message = `Back-off pulling image "${image}"`;
      recordAbout(surroundings, pod, { type: 'Normal', reason: 'BackOff', message });
      return refuse(pod, { reason: 'ImagePullBackOff', message });
    }
    recordAbout(surroundings, pod, { type: 'Normal', reason: 'Pulling', message: `Pulling image "${image}"` });
    const startedAtMs = clock.monotonicMs();
    try {
      const imageRef = await pullWith(service, request);
      failures.delete(image);
      const seconds = ((clock.monotonicMs() - startedAtMs) / 1000).toFixed(3);
      const pulled = (await service.imageStatus({ image: { image: imageRef } })).image;
      const size = pulled ? ` Image size: ${pulled.size} bytes.` : '';
      const message = `Successfully pulled image "${image}" in ${seconds}s (${seconds}s including waiting).${size}`;
      recordAbout(surroundings, pod, { type: 'Normal', reason: 'Pulled', message });
      return { imageRef, image: pulled };
    } catch (error) {
      if (signal.aborted) throw error;
      const delayMs = failed ? Math.min(mostDelayMs, failed.delayMs * 2) : initialDelayMs;
      const retry = { reason: reasons[codeOf(error) ?? ''] ?? 'ErrImagePull', message: messageOf(error) };
      failures.set(image, { delayMs, failedAtMs: clock.monotonicMs(), retry });
      const replaced = replace(request, messageOf(error));
      if (replaced) return replaced;
      const message = `Failed to pull image "${image}": ${messageOf(error)}`;
      recordAbout(surroundings, pod, { type: 'Warning', reason: 'Failed', message });
      return refuse(pod, retry);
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
        recordAbout(surroundings, pod, { type: 'Warning', reason: 'InspectFailed', message: messageOf(error) });
        return refuse(pod, { reason: 'InvalidImageName', message: messageOf(error) });
      }
      if (present && policy !== 'Always') {
        const message = `Container image "${image}" already present on machine`;
        recordAbout(surroundings, pod, { type: 'Normal', reason: 'Pulled', message });
        return { imageRef: present.id, image: present };
      }
      if (policy !== 'Never') return pull(images, request);
      const message = `Container image "${image}" is not present with pull policy of Never`;
      const replaced = replace(request, 'it is not there, and its pull policy is Never');
      if (replaced) return replaced;
      recordAbout(surroundings, pod, { type: 'Warning', reason: 'ErrImageNeverPull', message });
      return refuse(pod, { reason: 'ErrImageNeverPull', message });
    },
  };
}

/** Brings the images of the volumes that a container mounts. @returns their ids by the volumes' names */
export async function ensureVolumeImages(
  puller: ImagePuller,
  request: ImageRequest,
): Promise<{ readonly volumeImages: ReadonlyMap<string, string> } | { readonly retry: Waiting }> {
  const { pod, container } = request;
  const volumeImages = new Map<string, string>();
  for (const { name, image } of pod.spec.volumes ?? []) {
    if (!image || container.volumeMounts?.some((mount) => mount.name === name) !== true) continue;
    const { reference = '', pullPolicy = 'IfNotPresent' } = image;
    // Without a command, no program of the machine stands in for the image.
    const outcome = await puller.ensure({
      ...request,
      container: { ...container, image: reference, imagePullPolicy: pullPolicy, command: [] },
    });
    if ('retry' in outcome) return outcome;
    volumeImages.set(name, outcome.imageRef);
  }
  return { volumeImages };
}
