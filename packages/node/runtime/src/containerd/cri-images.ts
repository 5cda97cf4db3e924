/** Implements the `ImageService` interface by calling containerd's CRI ImageService. */
/* oxlint-disable mechanisms/no-error-text -- containerd gives these failures no codes of their own */
import {
  OperatingError,
  errorCodeOf,
  isRecord,
  errorMessageOf,
  resolveRemoteAddresses,
  unlessAborted,
} from '@flotilla/base';
import type { Image, ImageService } from '@flotilla/cri';
import { type RegistrySettings, loopbackRemedy, parseImageName, causeOfStatus } from '@flotilla/oci';
import { type CriClient, withRuntimeErrors, toRuntimeError } from './cri-client.ts';
import { readDockerSettings } from './ctr.ts';
import { filesystemFromWire, imageFromWire } from './from-wire.ts';

export function createImageService(client: CriClient, endpoint: string, registries: RegistrySettings): ImageService {
  const { images } = client;
  return {
    async listImages({ filter }) {
      const answer = await withRuntimeErrors(images.ListImages(filter ? { filter } : {}), 'IMAGE_LIST_FAILED');
      const pause = await withRuntimeErrors(sandboxImageId(client), 'IMAGE_LIST_FAILED');
      const all = answer.images.map(imageFromWire);
      return {
        images: all.map((one) => ({ ...one, pinned: one.pinned || one.id === pause, isLocal: hasLocalTag(one) })),
      };
    },
    async imageStatus({ image, verbose }) {
      checkName(image.image);
      const { image: found } = await withRuntimeErrors(images.ImageStatus({ image }), 'IMAGE_LIST_FAILED');
      if (!found) return {};
      const status = imageFromWire(found);
      return { image: verbose === true ? { ...status, ...(await readDockerSettings(endpoint, status)) } : status };
    },
    async pullImage({ image, auth, sandbox_config: sandbox }, { signal } = {}) {
      await checkRegistry(parseImageName(image.image).host, registries);
      const metadata = sandbox && { sandbox_config: { metadata: sandbox.metadata } };
      const pull = images.PullImage({ image, ...(auth && { auth }), ...metadata }).catch((error: unknown) => {
        // CRI tells these failures apart only by their messages.
        const message = errorMessageOf(error);
        if (message.includes('access denied'))
          throw new OperatingError('IMAGE_PULL_FAILED', message, causeOfStatus(401));
        const isUnreachable = message.startsWith('RegistryUnavailable');
        throw toRuntimeError(error, isUnreachable ? 'REGISTRY_UNAVAILABLE' : 'IMAGE_PULL_FAILED');
      });
      return { image_ref: (await unlessAborted(pull, signal)).image_ref };
    },
    async removeImage({ image }) {
      await withRuntimeErrors(images.RemoveImage({ image }), 'IMAGE_REMOVE_FAILED');
    },
    async imageFsInfo() {
      const { image_filesystems: filesystems } = await withRuntimeErrors(images.ImageFsInfo({}), 'IMAGE_LIST_FAILED');
      return { image_filesystems: filesystems.map(filesystemFromWire) };
    },
  };
}

/**
 * Returns true if the image has a tag that was not pulled from a registry. A CRI pull also records the image's digest
 * under the same repository, whereas `ctr images import` and image builders add only a tag.
 */
function hasLocalTag({ repo_tags: tags, repo_digests: digests }: Image): boolean {
  return tags.some((tag) => !digests.some((name) => name.startsWith(`${tag.slice(0, tag.lastIndexOf(':'))}@`)));
}

/**
 * Returns the ID of containerd's pause image, so that the image can be protected from garbage collection. No pod can
 * start without it, and containerd 1.x names it in its configuration but does not always pin it.
 */
async function sandboxImageId({ runtime, images }: CriClient): Promise<string | undefined> {
  const { info } = await runtime.Status({ verbose: true });
  const config: unknown = JSON.parse(info['config'] ?? '{}');
  const name = isRecord(config) && config['sandboxImage'];
  if (typeof name !== 'string' || name === '') return undefined;
  return (await images.ImageStatus({ image: { image: name } })).image?.id ?? undefined;
}

/**
 * Rejects a registry on a loopback or link-local address, unless the settings allow it. Without this check, any pod
 * could make containerd connect to the machine's loopback.
 * @throws OperatingError `REGISTRY_UNAVAILABLE` if the registry is not allowed
 */
async function checkRegistry(host: string, registries: RegistrySettings): Promise<void> {
  if (registries.allowsLoopback(host)) return;
  const name = host.replace(/:\d+$/, '').replace(/^\[|\]$/g, '');
  await resolveRemoteAddresses(name).catch((error: unknown) => {
    // Other errors are ignored: even if the name does not resolve here, containerd may reach the registry through a
    // mirror or a proxy.
    if (errorCodeOf(error) !== 'ADDRESS_FORBIDDEN') return;
    const message = `the registry ${host} is not allowed: ${errorMessageOf(error)}; ${loopbackRemedy}`;
    throw new OperatingError('REGISTRY_UNAVAILABLE', message, { cause: error });
  });
}

/**
 * Validates an image name or ID. containerd would report an invalid name only as a missing image.
 * @throws OperatingError `IMAGE_NAME_INVALID` if the name is malformed
 */
function checkName(image: string): void {
  if (!/^(?:sha256:)?[0-9a-f]{64}$/.test(image)) parseImageName(image);
}
