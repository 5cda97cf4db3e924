/** Looks up which digest an administrator has shared under an image's name (docs/machines.md). */
import { type Pod, configMaps } from '@flotilla/api';
import { type ApiClient, unlessNotFound } from '@flotilla/api-client';
import { OperatingError, errorMessageOf, timeoutSignal } from '@flotilla/base';
import type { ImageServers } from '@flotilla/cri';
import { type SharedImage, formatImageName, parseImageName, parseSharedImages, sharedImagesMap } from '@flotilla/oci';
import { isStatic } from '../pod/pod-source.ts';

export interface SharedImages {
  /** Undefined for an image that is not shared. @throws OperatingError `IMAGE_NAME_INVALID`, `IMAGE_PULL_FAILED` */
  find(image: string, pod: Pod, signal: AbortSignal): Promise<SharedImage | undefined>;
  servers(): Promise<ImageServers>;
}

const readTimeoutMs = 5_000;

/** Reads the cluster's list of shared images from the API server. */
export async function readSharedImages(client: ApiClient, stop?: AbortSignal): Promise<readonly SharedImage[]> {
  const signal = AbortSignal.any([timeoutSignal(readTimeoutMs), ...(stop ? [stop] : [])]);
  return parseSharedImages((await unlessNotFound(client.resource(configMaps).get(sharedImagesMap, { signal })))?.data);
}

/** The list is read for each container, so that a reloaded tag takes effect at once. */
export function createSharedImages(client: ApiClient, servers: SharedImages['servers']): SharedImages {
  /** Serves while the API server does not, so that containers still restart. */
  let known: readonly SharedImage[] | undefined;
  return {
    servers,
    async find(image, pod, stop) {
      const name = formatImageName(parseImageName(image));
      try {
        known = await readSharedImages(client, stop);
      } catch (error) {
        // A registry may have something else under the same name.
        if (known === undefined && !isStatic(pod)) {
          throw new OperatingError('IMAGE_PULL_FAILED', `failed to list the shared images: ${errorMessageOf(error)}`, {
            cause: error,
          });
        }
      }
      return known?.find((one) => one.name === name);
    },
  };
}
