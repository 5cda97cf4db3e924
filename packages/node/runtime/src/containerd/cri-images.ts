/** CRI's ImageService of containerd. */
import {
  OperatingError,
  errorCodeOf,
  isRecord,
  errorMessageOf,
  resolveRemoteAddresses,
  unlessAborted,
} from '@flotilla/base';
import type { Image, ImageService } from '@flotilla/cri';
import { type RegistrySettings, loopbackRemedy, parseImageName } from '@flotilla/oci';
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
        const isUnreachable = errorMessageOf(error).startsWith('RegistryUnavailable');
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

/** A pull through CRI also names an image by its digest. `ctr images import` and builders give it only a tag. */
function hasLocalTag({ repo_tags: tags, repo_digests: digests }: Image): boolean {
  return tags.some((tag) => !digests.some((name) => name.startsWith(`${tag.slice(0, tag.lastIndexOf(':'))}@`)));
}

/** containerd 1.x names its pause image in its configuration, but does not always pin it. Without that image no pod starts. */
async function sandboxImageId({ runtime, images }: CriClient): Promise<string | undefined> {
  const { info } = await runtime.Status({ verbose: true });
  const config: unknown = JSON.parse(info['config'] ?? '{}');
  const name = isRecord(config) && config['sandboxImage'];
  if (typeof name !== 'string' || name === '') return undefined;
  return (await images.ImageStatus({ image: { image: name } })).image?.id ?? undefined;
}

/** containerd would dial the machine's loopback for any pod. @throws OperatingError `REGISTRY_UNAVAILABLE` */
async function checkRegistry(host: string, registries: RegistrySettings): Promise<void> {
  if (registries.allowsLoopback(host)) return;
  const name = host.replace(/:\d+$/, '').replace(/^\[|\]$/g, '');
  await resolveRemoteAddresses(name).catch((error: unknown) => {
    // containerd may reach a name that does not resolve here, through a mirror or a proxy.
    if (errorCodeOf(error) !== 'ADDRESS_FORBIDDEN') return;
    const message = `the registry ${host} is not allowed: ${errorMessageOf(error)}; ${loopbackRemedy}`;
    throw new OperatingError('REGISTRY_UNAVAILABLE', message, { cause: error });
  });
}

/**
 * containerd reports an invalid name only as a missing image, so the name is checked here. @throws OperatingError
 * `IMAGE_NAME_INVALID`
 */
function checkName(image: string): void {
  if (!/^(?:sha256:)?[0-9a-f]{64}$/.test(image)) parseImageName(image);
}
