/**
 * The entry point of the `oci` package, which handles OCI images: references, registries, the image store and layers.
 */
export { defaultImageDirectory, imageDirectoryFor, type ImageLibrary, openImageLibrary } from './image-library.ts';
export { parseImageConfig } from './format/image-config.ts';
export { formatImageName, parseImageName } from './format/image-name.ts';
export { createImages, type Images, type PreparedImage } from './images.ts';
export { tryUnpacking } from './layers/trial.ts';
export { whiteoutsName } from './layers/unpacking.ts';
export { type Credentials, credentialsFor, parseDockerConfig } from './registry/credentials.ts';
export { readDockerLogin, serveDockerLogin, withLoginProblem } from './registry/docker-login.ts';
export { causeOfStatus } from './registry/responses.ts';
export {
  allowRegistryRemedy,
  loopbackRemedy,
  readRegistrySettings,
  type RegistrySettings,
} from './registry/settings.ts';
export { dialForPull } from './registry/transport.ts';
export type { ArchiveSource } from './image-archive.ts';
export { writeArchive } from './archive-writer.ts';
export {
  findSharedImage,
  parseSharedImages,
  type SharedImage,
  sharedImageKey,
  sharedImagesMap,
} from './format/shared-images.ts';
export { serversWithout } from './registry/image-servers.ts';
export { type Accounts, resolveUser } from './format/image-user.ts';
export { readImageFile } from './layers/image-files.ts';
