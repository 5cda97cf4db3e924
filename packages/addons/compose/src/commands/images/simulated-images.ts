/** The image store of a dry run. It can only look images up, and never contacts a registry. */
import { OperatingError } from '@flotilla/base';
import type { RegistryImages } from './registry.ts';

/** An image that would be built or pulled keeps its current ID, because only the real command learns the new ID. */
export function simulateImages(findId: RegistryImages['idOf'], simulated: Set<string>): RegistryImages {
  const idOf = async (image: string) => (await findId(image)) ?? (simulated.has(image) ? 'unknown' : undefined);
  return {
    idOf,
    simulated,
    build({ tags }) {
      for (const tag of tags) simulated.add(tag);
      return Promise.resolve({ id: 'unknown' });
    },
    pull: (image) => Promise.resolve(simulated.add(image)),
    remove: () => Promise.resolve(),
    async push(image) {
      if ((await idOf(image)) === undefined) throw new OperatingError('IMAGE_NOT_FOUND', `there is no image ${image}`);
    },
  };
}
