/**
 * Parses and validates untrusted image documents. An index lists a manifest for each platform, and a manifest lists the
 * image's config and layers. OCI and Docker use the same structures under different media types.
 */
import { createHash } from 'node:crypto';
import { OperatingError, isRecord } from '@flotilla/base';

export interface Descriptor {
  readonly mediaType: string;
  readonly digest: string;
  /** The size of the referenced content, in bytes. */
  readonly size: number;
  /** URLs outside the registry from which a foreign layer can be downloaded. Default: none. */
  readonly urls?: readonly string[];
  readonly platform?: Platform | undefined;
  readonly annotations: Readonly<Record<string, unknown>>;
}

/** An image's platform, with Go's names for the parts, such as `linux`, `arm` and `v7`. */
export interface Platform {
  readonly os: string;
  readonly architecture: string;
  readonly variant?: string | undefined;
}

export interface Manifest {
  readonly config: Descriptor;
  /** The image's layers, starting with the lowest. */
  readonly layers: readonly Descriptor[];
}

export interface ImageIndex {
  readonly manifests: readonly Descriptor[];
}

export const indexTypes = [
  'application/vnd.oci.image.index.v1+json',
  'application/vnd.docker.distribution.manifest.list.v2+json',
];
export const manifestTypes = [
  'application/vnd.oci.image.manifest.v1+json',
  'application/vnd.docker.distribution.manifest.v2+json',
] as const;
export const configTypes = [
  'application/vnd.oci.image.config.v1+json',
  'application/vnd.docker.container.image.v1+json',
] as const;
export const layerTypes = {
  plain: 'application/vnd.oci.image.layer.v1.tar',
  gzip: 'application/vnd.oci.image.layer.v1.tar+gzip',
  zstd: 'application/vnd.oci.image.layer.v1.tar+zstd',
};

/** Maximum size of a manifest, index or config, as in registries. */
export const documentMaxBytes = 4 << 20;
/** The maximum number of layers in an image, which is the limit of overlayfs. Docker builds images with at most 127. */
const maxLayers = 500;

export function sha256Digest(bytes: Uint8Array): string {
  return `sha256:${createHash('sha256').update(bytes).digest('hex')}`;
}

/**
 * Parses an image manifest or an image index.
 * @throws OperatingError `IMAGE_PULL_FAILED` if the document is malformed or unsupported
 */
export function parseManifest(bytes: Uint8Array): Manifest | ImageIndex {
  const document = parseDocument(bytes, 'manifest');
  if (isAmbiguous(document)) throw unusableImageError('its manifest claims to be both a manifest and an index');
  if (Array.isArray(document['manifests'])) return { manifests: document['manifests'].map(descriptorOf) };
  const { schemaVersion, config, layers } = document;
  if (schemaVersion === 1) {
    throw unusableImageError(
      'Docker schema 1 manifests are not supported, as in containerd 2; convert it with `skopeo copy --format v2s2`',
    );
  }
  if (!Array.isArray(layers) || config === undefined) {
    throw unusableImageError('its manifest is neither OCI nor Docker v2 schema 2');
  }
  const described = descriptorOf(config);
  if (!configTypes.some((type) => type === described.mediaType))
    throw unusableImageError(`it is not a container image but ${described.mediaType}`);
  if (layers.length > maxLayers)
    throw unusableImageError(`it has ${layers.length} layers; the maximum is ${maxLayers}`);
  return { config: described, layers: layers.map(descriptorOf) };
}

/**
 * Returns true if a document could be read as both a manifest and an index. A vulnerability scanner and a node could
 * then see different images for the same digest (GHSA-5j5w-g665-5m35).
 */
function isAmbiguous({ mediaType, manifests, config, layers }: Readonly<Record<string, unknown>>): boolean {
  const isFilled = (list: unknown): boolean => Array.isArray(list) && list.length > 0;
  const isIndex = isFilled(manifests) || indexTypes.some((type) => type === mediaType);
  return isIndex && (isRecord(config) || isFilled(layers) || manifestTypes.some((type) => type === mediaType));
}

/**
 * Returns the index's manifest for a platform. If several variants match, it picks the highest that the machine can
 * run.
 * @throws OperatingError `IMAGE_PULL_FAILED` if no manifest matches
 */
export function choosePlatform({ manifests }: ImageIndex, wanted: Platform): Descriptor {
  const runnable = manifests.filter(({ platform }) => platform === undefined || runs(wanted, platform));
  const [best] = runnable.sort((a, b) => variantNumber(b.platform) - variantNumber(a.platform));
  if (best) return best;
  const older = { ...wanted, architecture: wanted.architecture === 'amd64' ? '386' : wanted.architecture };
  const compatible = manifests.find(({ platform }) => platform && runs(older, platform));
  if (compatible) return compatible;
  const has = manifests.flatMap(({ platform }) => (platform ? [formatPlatform(platform)] : []));
  throw unusableImageError(
    `no match for platform in manifest: the node is ${formatPlatform(wanted)}, the image is for ${has.join(', ')}`,
  );
}

/**
 * Parses an image document that must be a JSON object. `what` names the document in error messages.
 * @throws OperatingError `IMAGE_PULL_FAILED` if it is not a JSON object
 */
export function parseDocument(bytes: Uint8Array, what: string): Readonly<Record<string, unknown>> {
  const document = parseJson(bytes, what);
  if (!isRecord(document)) throw unusableImageError(`its ${what} is not an object`);
  return document;
}

/**
 * Parses an image document as JSON. `what` names the document in error messages.
 * @throws OperatingError `IMAGE_PULL_FAILED` if it is not valid JSON
 */
export function parseJson(bytes: Uint8Array, what: string): unknown {
  try {
    return JSON.parse(Buffer.from(bytes).toString());
  } catch (error) {
    throw unusableImageError(`its ${what} is not valid JSON`, error);
  }
}

export function unusableImageError(why: string, cause?: unknown): OperatingError {
  return new OperatingError('IMAGE_PULL_FAILED', `the image can't be used: ${why}`, { cause });
}

function descriptorOf(value: unknown): Descriptor {
  if (!isRecord(value)) throw unusableImageError('a descriptor in its manifest is not an object');
  const { mediaType = '', digest, size, urls, platform, annotations } = value;
  const isDigest = typeof digest === 'string' && /^sha256:[0-9a-f]{64}$/.test(digest);
  if (typeof mediaType !== 'string' || !isDigest || !Number.isSafeInteger(size) || Number(size) < 0) {
    throw unusableImageError('a descriptor in its manifest lacks a media type, a sha256 digest or a size');
  }
  return {
    mediaType,
    digest,
    size: Number(size),
    ...(Array.isArray(urls) && { urls: urls.filter(isHttpUrl) }),
    platform: platformOf(platform),
    annotations: isRecord(annotations) ? annotations : {},
  };
}

function isHttpUrl(url: unknown): url is string {
  return typeof url === 'string' && /^https?:/.test(url) && URL.canParse(url);
}

function platformOf(value: unknown): Platform | undefined {
  if (!isRecord(value)) return undefined;
  const { os, architecture, variant } = value;
  if (typeof os !== 'string' || typeof architecture !== 'string') return undefined;
  return { os, architecture, variant: typeof variant === 'string' ? variant : undefined };
}

/** For each architecture, the highest CPU variant that every machine can run: v1 for amd64, and v8 for arm64. */
const commonVariants: Readonly<Record<string, number>> = { amd64: 1, arm64: 8 };

function runs(machine: Platform, platform: Platform): boolean {
  const { os, architecture } = platform;
  if (os !== machine.os || architecture !== machine.architecture) return false;
  return variantNumber(platform) <= (commonVariants[architecture] ?? variantNumber(machine));
}

/** Returns the number of a platform's variant, such as 7 for `v7`, or 0 if it has none. */
function variantNumber(platform: Platform | undefined): number {
  return Number(/^v(\d+)/.exec(platform?.variant ?? '')?.[1] ?? 0);
}

export function formatPlatform({ os, architecture, variant }: Platform): string {
  return [os, architecture, variant].filter(Boolean).join('/');
}
