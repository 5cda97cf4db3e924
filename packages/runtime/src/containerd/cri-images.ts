/** CRI's ImageService of containerd. */
import { messageOf, unlessAborted } from '@flotilla/base';
import type { ImageService } from '@flotilla/cri';
import { parseImageName } from '@flotilla/oci';
import { type CriClient, failed, failure } from './cri-client.ts';
import { filesystemFromWire, imageFromWire } from './from-wire.ts';

export function createImageService({ images }: CriClient): ImageService {
  return {
    async listImages({ filter }) {
      const answer = await failed(images.ListImages(filter ? { filter } : {}), 'IMAGE_LIST_FAILED');
      return { images: answer.images.map(imageFromWire) };
    },
    async imageStatus({ image }) {
      checkName(image.image);
      const { image: found } = await failed(images.ImageStatus({ image }), 'IMAGE_LIST_FAILED');
      return found ? { image: imageFromWire(found) } : {};
    },
    async pullImage({ image, auth, sandbox_config: sandbox }, { signal } = {}) {
      checkName(image.image);
      const metadata = sandbox && { sandbox_config: { metadata: sandbox.metadata } };
      const pull = images.PullImage({ image, ...(auth && { auth }), ...metadata }).catch((error: unknown) => {
        const isUnreachable = messageOf(error).startsWith('RegistryUnavailable');
        throw failure(error, isUnreachable ? 'REGISTRY_UNAVAILABLE' : 'IMAGE_PULL_FAILED');
      });
      return { image_ref: (await unlessAborted(pull, signal)).image_ref };
    },
    async removeImage({ image }) {
      await failed(images.RemoveImage({ image }), 'IMAGE_REMOVE_FAILED');
    },
    async imageFsInfo() {
      const { image_filesystems: filesystems } = await failed(images.ImageFsInfo({}), 'IMAGE_LIST_FAILED');
      return { image_filesystems: filesystems.map(filesystemFromWire) };
    },
  };
}

/**
 * containerd reports an invalid name only as a missing image, so the name is checked here. @throws OperatingError
 * `IMAGE_NAME_INVALID`
 */
function checkName(image: string): void {
  if (!/^(?:sha256:)?[0-9a-f]{64}$/.test(image)) parseImageName(image);
}
