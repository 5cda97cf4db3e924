/**
 * Declares the ImageService of CRI v1, with the names that the standard uses. As in `cri.ts`, 64-bit counts that fit a
 * `number` are numbers, and nanoseconds are `bigint`.
 */
import type { TargetCheck } from '@flotilla/base';
import type { CallOptions, PodSandboxConfig } from './cri.ts';

/**
 * The image name that means "no image": the container runs programs from the host's filesystem. This is our addition to
 * CRI.
 */
export const hostImage = 'none';

export interface ImageSpec {
  /** An image reference (`nginx`, `docker.io/library/nginx:1.29`, `…@sha256:…`) or an image id. */
  readonly image: string;
}

export interface Image {
  readonly id: string;
  readonly repo_tags: readonly string[];
  readonly repo_digests: readonly string[];
  /** The size of the image in bytes. */
  readonly size: number;
  /** The numeric ID of the image's default user. If the image gives a user name instead, `username` is set. */
  readonly uid?: { readonly value: number };
  readonly username: string;
  /** True if the image is exempt from image garbage collection. */
  readonly pinned: boolean;
  /**
   * True if the image has a tag that was built or loaded locally, and so might not exist in any registry. Set by
   * `listImages`. This is our addition to CRI.
   */
  readonly isLocal?: boolean;
  /** The image's HEALTHCHECK instruction. This is our addition to CRI. */
  readonly healthcheck?: ImageHealthcheck | undefined;
  /**
   * The directories of the image's VOLUME instructions, exactly as written in the image. This is our addition to CRI.
   */
  readonly volumes?: readonly string[] | undefined;
}

/** The settings of Docker's HEALTHCHECK instruction. A value of 0 means that the default applies. */
export interface ImageHealthcheck {
  readonly test: readonly string[];
  readonly intervalSeconds: number;
  readonly timeoutSeconds: number;
  readonly startPeriodSeconds: number;
  readonly retries: number;
}

/** Registry credentials: a username and password, or a token. */
export interface AuthConfig {
  readonly username?: string;
  readonly password?: string;
  readonly auth?: string;
  readonly server_address?: string;
  readonly identity_token?: string;
  readonly registry_token?: string;
}

/**
 * The API servers from which a node can pull the images shared within the cluster, and the credentials for those
 * servers. This is our addition to CRI.
 */
export interface ImageServers {
  /** The `host:port` addresses of the API servers, in the order in which they are tried. */
  readonly addresses: readonly string[];
  /** The CA certificate, client certificate and client key, in PEM format. */
  readonly tls: { readonly ca: string; readonly cert: string; readonly key: string };
}

/** Identifies an image that is pulled from the cluster's API servers instead of from its registry. */
export interface SharedSource {
  /** Digest of the image's manifest. */
  readonly digest: string;
  readonly servers: ImageServers;
}

export interface PullImageRequest {
  readonly image: ImageSpec;
  readonly auth?: AuthConfig;
  readonly sandbox_config?: PodSandboxConfig;
  readonly shared?: SharedSource;
  /**
   * A check that every address must pass before the pull connects to it. Registries that an administrator has allowed
   * are exempt. This is our addition to CRI.
   */
  readonly check?: TargetCheck | undefined;
}

export interface FilesystemUsage {
  /** The time of the measurement, in nanoseconds since the epoch. */
  readonly timestamp: bigint;
  readonly fs_id: { readonly mountpoint: string };
  readonly used_bytes: { readonly value: number };
  readonly inodes_used?: { readonly value: number };
}

export interface ImageService {
  /** The directory of an image store that several nodes may share. This is our addition to CRI. */
  readonly sharedDirectory?: string;
  listImages(request: { readonly filter?: { readonly image?: ImageSpec } }): Promise<{
    readonly images: readonly Image[];
  }>;
  /**
   * Returns the status of an image. `image` is absent if the image is not on the node. Unless `verbose` is set, the
   * `healthcheck` field may be omitted.
   */
  imageStatus(request: { readonly image: ImageSpec; readonly verbose?: boolean }): Promise<{ readonly image?: Image }>;
  /**
   * Pulls an image. The returned `image_ref` identifies the exact image, and can be passed to `createContainer`.
   * @throws OperatingError `IMAGE_NAME_INVALID`, `IMAGE_PULL_FAILED`, `REGISTRY_UNAVAILABLE`
   */
  pullImage(request: PullImageRequest, options?: CallOptions): Promise<{ readonly image_ref: string }>;
  /**
   * Keeps an image available by its ID while `directory` exists, even if it loses all its names. This is our addition to
   * CRI. containerd lacks it, and keeps an image without names until the kubelet removes it.
   * @throws OperatingError `INVALID_CONTAINER` if the image is not present
   */
  keepImage?(request: { readonly image: ImageSpec; readonly directory: string }): Promise<void>;
  /** Removes an image. Also succeeds if the image is not present. */
  removeImage(request: { readonly image: ImageSpec }): Promise<void>;
  imageFsInfo(): Promise<{ readonly image_filesystems: readonly FilesystemUsage[] }>;
}
