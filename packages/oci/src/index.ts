/** OCI images: references, registries, the image store, layers. */
export { defaultImageDirectory, imageDirectoryFor, type ImageLibrary, openImageLibrary } from './image-library.ts';
export { formatImageName, parseImageName } from './image-name.ts';
export { createImages, type Images, type PreparedImage } from './images.ts';
export { whiteoutsName } from './layer-unpacking.ts';
export { type Credentials, credentialsFor, ownCredentials, parseDockerConfig } from './registry-credentials.ts';
export { readRegistrySettings, type RegistrySettings } from './registry-settings.ts';
