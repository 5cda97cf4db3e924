/** Pulls a container's image according to its pull policy, with Kubernetes' events and waiting reasons. */
import type { Container, Pod } from '@flotilla/api';
import type { ApiClient, EventDraft } from '@flotilla/api-client';
import { OperatingError, errorCodeOf, errorMessageOf, redact, type Clock } from '@flotilla/base';
import type { AuthConfig, Image, ImageService, PodSandboxConfig } from '@flotilla/cri';
import {
  type Credentials,
  type SharedImage,
  credentialsFor,
  parseDockerConfig,
  parseImageName,
  readDockerLogin,
  withLoginProblem,
} from '@flotilla/oci';
import type { PullRecords } from './pull-records.ts';
import type { SharedImages } from './shared-images.ts';
import type { Waiting } from '../status/container-statuses.ts';
import type { TargetChecks } from '../pod/chosen-targets.ts';
import { readConfigObject } from '../pod/config-objects.ts';
import type { RecordPodEvent } from '../pod/pod-events.ts';
import { imageHooks } from '../docker/hooks.ts';

export interface ImageRequest {
  readonly pod: Pod;
  readonly container: Container;
  readonly sandboxConfig: PodSandboxConfig;
  /** True if the container can fall back to a host program. A failed pull then records no Event. */
  readonly isOptional?: boolean;
  readonly signal: AbortSignal;
}

export type ImageOutcome =
  /** The image is ready to use. `image` is absent if the container runs host programs (`hostImage`). */
  | { readonly imageRef: string; readonly image?: Image | undefined }
  /** The image is currently unavailable. `retry` is the container's waiting state. */
  | { readonly retry: Waiting };

/** Makes sure that the images of one pod are present, and pulls them if needed. */
export interface ImagePuller {
  ensure(request: ImageRequest): Promise<ImageOutcome>;
}

export interface ImagePullerOptions {
  /** The runtime's image service. Undefined for a runtime without images. */
  readonly images: ImageService | undefined;
  /** Undefined for a runtime without images. */
  readonly pullRecords: PullRecords | undefined;
  /** Looks up the images that are shared through the API server. Undefined if the cluster shares no images. */
  readonly sharedImages: SharedImages | undefined;
  /** The API client, which is used to read the pod's `imagePullSecrets`. */
  readonly client: ApiClient;
  /** The Unix socket through which the nodes of a local cluster reach registries and the user's Docker login. */
  readonly registryProxy?: string | undefined;
  readonly targets: TargetChecks;
  readonly recordEvent: RecordPodEvent;
  readonly clock: Clock;
}

/** The backoff after a failed pull starts at 10 s and doubles up to 5 min. */
const initialDelayMs = 10_000;
const maxDelayMs = 300_000;
/**
 * How long a container's status shows the error of a failed pull (ErrImagePull) before it changes to ImagePullBackOff.
 */
const reasonShownMs = 5_000;

interface PullRequest extends ImageRequest {
  readonly shared: SharedImage | undefined;
}

interface FailedPull {
  readonly delayMs: number;
  readonly failedAtMs: number;
  readonly retry: Waiting;
}

/** Maps the error code of a failed image inspection to the container's waiting reason. */
const inspectFailures: Readonly<Record<string, string>> = {
  IMAGE_NAME_INVALID: 'InvalidImageName',
  IMAGE_PULL_FAILED: 'ImageInspectError',
};

const noImages =
  'the process runtime has no images: set the image to "none" to run a program of the host, or start the cluster ' +
  'with `images.fallback` (kubelet: --image-fallback) to do so for every image';

export function createImagePuller(options: ImagePullerOptions): ImagePuller {
  const { images, pullRecords, sharedImages, recordEvent, clock } = options;
  /**
   * The last failed pull of each image, keyed by namespace and image name. An image that is shared through the API
   * server is keyed by its digest instead of its name. The next pull of that image is delayed by `delayMs`.
   */
  const failures = new Map<string, FailedPull>();

  /** Returns the outcome of a failed pull, and records Events for it unless the image is optional. */
  const fail = ({ pod, isOptional = false }: ImageRequest, retry: Waiting, event: EventDraft): ImageOutcome => {
    if (isOptional) return { retry };
    recordEvent(pod, event);
    recordEvent(pod, { type: 'Warning', reason: 'Failed', message: `Error: ${retry.reason}` });
    return { retry };
  };

  const pullNow = async (service: ImageService, request: PullRequest): Promise<ImageOutcome> => {
    const { pod, container } = request;
    recordEvent(pod, { type: 'Normal', reason: 'Pulling', message: `Pulling image "${container.image}"` });
    const startedAtMs = clock.monotonicMs();
    const { imageRef, secret } = await pullWith(options, service, request);
    const seconds = ((clock.monotonicMs() - startedAtMs) / 1000).toFixed(3);
    const { image } = await service.imageStatus({
      image: { image: imageRef },
      verbose: imageHooks.needsImageConfig(pod),
    });
    if (!request.shared) await pullRecords?.record(container.image ?? '', image?.id ?? imageRef, secret);
    const size = image ? ` Image size: ${image.size} bytes.` : '';
    const message = `Successfully pulled image "${container.image}" in ${seconds}s (${seconds}s including waiting).${size}`;
    recordEvent(pod, { type: 'Normal', reason: 'Pulled', message });
    return { imageRef, image };
  };

  const pull = async (request: PullRequest): Promise<ImageOutcome> => {
    const { image = '' } = request.container;
    // The backoff key includes the namespace, so that wrong credentials in one namespace do not delay the pulls of
    // another.
    const key = `${request.pod.metadata.namespace} ${request.shared?.digest ?? image}`;
    const failed = failures.get(key);
    const sinceMs = clock.monotonicMs() - (failed?.failedAtMs ?? 0);
    if (failed && sinceMs < failed.delayMs) {
      if (sinceMs < reasonShownMs) return { retry: failed.retry };
      const message = `Back-off pulling image "${image}"`;
      const retry = { reason: 'ImagePullBackOff', message: `${message}: ErrImagePull: ${failed.retry.message}` };
      return fail(request, retry, { type: 'Normal', reason: 'BackOff', message });
    }
    try {
      if (!images) throw new OperatingError('IMAGE_PULL_FAILED', noImages);
      const outcome = await pullNow(images, request);
      failures.delete(key);
      return outcome;
    } catch (error) {
      if (request.signal.aborted) throw error;
      const delayMs = failed ? Math.min(maxDelayMs, failed.delayMs * 2) : initialDelayMs;
      const reason = errorCodeOf(error) === 'IMAGE_NAME_INVALID' ? 'InvalidImageName' : 'ErrImagePull';
      const retry = { reason, message: errorMessageOf(error) };
      failures.set(key, { delayMs, failedAtMs: clock.monotonicMs(), retry });
      const message = `Failed to pull image "${image}": ${retry.message}`;
      return fail(request, retry, { type: 'Warning', reason: 'Failed', message });
    }
  };

  return {
    async ensure(request) {
      const { image = '', imagePullPolicy: policy } = request.container;
      let present: Image | undefined;
      let shared: SharedImage | undefined;
      try {
        shared = await sharedImages?.find(image, request.pod, request.signal);
        present = (await images?.imageStatus({ image: { image }, verbose: imageHooks.needsImageConfig(request.pod) }))
          ?.image;
      } catch (error) {
        const reason = inspectFailures[errorCodeOf(error) ?? ''];
        if (reason === undefined) throw error;
        const message = errorMessageOf(error);
        const event = { type: 'Warning', reason: 'InspectFailed', message } as const;
        return fail(request, { reason, message }, event);
      }
      // A pod that has not shown its right to a private image is treated as if the node lacked that image.
      if (present && !shared && policy !== 'Always' && pullRecords) {
        const readCredentials = async () =>
          credentialsFor(parseImageName(image), await readPullSecrets(options, request.pod, request.signal));
        if (!(await pullRecords.allows(image, present, readCredentials))) present = undefined;
      }
      // An image that is shared through the API server ignores the pull policy, as if it had been loaded on every node.
      // It is pulled only if the node lacks that exact image.
      if (present && (shared ? present.id === shared.id : policy !== 'Always')) {
        const message = `Container image "${image}" already present on machine`;
        recordEvent(request.pod, { type: 'Normal', reason: 'Pulled', message });
        return { imageRef: present.id, image: present };
      }
      if (shared || policy !== 'Never') return pull({ ...request, shared });
      const message = `Container image "${image}" is not present with pull policy of Never`;
      const retry = { reason: 'ErrImageNeverPull', message: images ? message : `${message}: ${noImages}` };
      return fail(request, retry, { type: 'Warning', ...retry });
    },
  };
}

/**
 * Pulls the images of the image volumes that a container mounts.
 * @returns the image IDs by volume name, or the waiting state if an image is unavailable
 */
export async function ensureVolumeImages(
  puller: ImagePuller,
  request: ImageRequest,
): Promise<{ readonly volumeImages: ReadonlyMap<string, string> } | { readonly retry: Waiting }> {
  const { pod, container } = request;
  const volumeImages = new Map<string, string>();
  for (const { name, image } of pod.spec.volumes ?? []) {
    if (!image || container.volumeMounts?.some((mount) => mount.name === name) !== true) continue;
    const { reference = '', pullPolicy = 'IfNotPresent' } = image;
    const outcome = await puller.ensure({
      ...request,
      container: { ...container, image: reference, imagePullPolicy: pullPolicy },
    });
    if ('retry' in outcome) return outcome;
    volumeImages.set(name, outcome.imageRef);
  }
  return { volumeImages };
}

/**
 * Returns a copy of a pull error with the credentials redacted, because a registry or a runtime may quote the
 * credentials that it rejects.
 */
function withoutCredentials(error: unknown, auth: AuthConfig): OperatingError {
  const { username, password, identity_token: identityToken, registry_token: registryToken } = auth;
  const message = redact(errorMessageOf(error), [
    password && `${username}:${password}`,
    password,
    identityToken,
    registryToken,
  ]);
  return new OperatingError(errorCodeOf(error) ?? 'IMAGE_PULL_FAILED', message);
}

/** The data keys under which the two Secret types for Docker configs store the config. */
const dockerConfigKeys = ['.dockerconfigjson', '.dockercfg'];

/**
 * Reads the credentials in a pod's `imagePullSecrets`. A missing or malformed Secret only causes an Event, because the
 * pull may succeed without it.
 */
async function readPullSecrets(
  { client, recordEvent }: ImagePullerOptions,
  pod: Pod,
  signal: AbortSignal,
): Promise<readonly Credentials[]> {
  const namespace = pod.metadata.namespace ?? 'default';
  const found: Credentials[] = [];
  const unusable: string[] = [];
  for (const name of new Set(pod.spec.imagePullSecrets?.map((reference) => reference.name ?? ''))) {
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

interface Pulled {
  readonly imageRef: string;
  /** The credential that the registry accepted, if it came from one of the pod's Secrets. */
  readonly secret?: AuthConfig | undefined;
}

/** Pulls an image. It tries each matching credential until the registry accepts one. */
async function pullWith(options: ImagePullerOptions, service: ImageService, request: PullRequest): Promise<Pulled> {
  const { sharedImages } = options;
  const { container, sandboxConfig, signal } = request;
  const image = { image: container.image ?? '' };
  if (request.shared && sharedImages) {
    const shared = { digest: request.shared.digest, servers: await sharedImages.servers() };
    return { imageRef: (await service.pullImage({ image, shared }, { signal })).image_ref };
  }
  const secrets = await readPullSecrets(options, request.pod, signal);
  const name = parseImageName(image.image);
  const login = await readDockerLogin(name.host, options.registryProxy);
  const found = credentialsFor(name, [...secrets, login.credentials]);
  const credentials: readonly (AuthConfig | undefined)[] = found.length > 0 ? found : [undefined];
  const ofSecrets = credentialsFor(name, secrets);
  if (ofSecrets.length > 0) await options.pullRecords?.restrict(image.image);
  const check = await options.targets.forPulls(request.pod, signal);
  let failure: unknown;
  for (const auth of credentials) {
    try {
      const pulled = await service.pullImage(
        { image, sandbox_config: sandboxConfig, ...(auth && { auth }), ...(check && { check }) },
        { signal },
      );
      return { imageRef: pulled.image_ref, secret: ofSecrets.find((one) => one === auth) };
    } catch (error) {
      failure = withLoginProblem(error, login);
      if (auth) failure = withoutCredentials(failure, auth);
      if (signal.aborted || errorCodeOf(error) !== 'IMAGE_PULL_FAILED') break;
    }
  }
  throw failure;
}
