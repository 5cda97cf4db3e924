/**
 * CRI v1's ImageService, with the standard's names. As in `cri.ts`, 64-bit counts that fit a `number` are numbers, and
 * nanoseconds are `bigint`.
 */
import type { TargetCheck } from '@flotilla/base';
import type { CallOptions, PodSandboxConfig } from './cri.ts';

/** The name that stands for no image: the container runs the host's programs. This is our addition to CRI. */
export const hostImage = 'none';

export interface ImageSpec {
  /** An image reference (`nginx`, `docker.io/library/nginx:1.29`, `…@sha256:…`) or an image id. */
  readonly image: string;
}

export interface Image {
  readonly id: string;
  readonly repo_tags: readonly string[];
  readonly repo_digests: readonly string[];
  /** Bytes. */
  readonly size: number;
  /** The image's default user: a uid, or else a name. */
  readonly uid?: { readonly value: number };
  readonly username: string;
  /** Exempt from image garbage collection. */
  readonly pinned: boolean;
  /** Not in CRI. True if it has a tag that was built or loaded, so that no registry may have it. Set by `listImages`. */
  readonly isLocal?: boolean;
  /** Not in CRI. */
  readonly healthcheck?: ImageHealthcheck | undefined;
  /** Not in CRI: the VOLUME directories, as the image spells them. */
  readonly volumes?: readonly string[] | undefined;
}

/** Docker's HEALTHCHECK. 0 stands for the default. */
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

/** The API servers that serve a cluster's shared images, and a credential for them. This is our addition to CRI. */
export interface ImageServers {
  /** `host:port`, in the order in which they are tried. */
  readonly addresses: readonly string[];
  /** PEM. */
  readonly tls: { readonly ca: string; readonly cert: string; readonly key: string };
}

/** A source of an image other than its registry. */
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
  /** Beyond CRI: each address that the pull dials must pass this check, except those of the registries that an administrator allows. */
  readonly check?: TargetCheck | undefined;
}

export interface FilesystemUsage {
  /** Nanoseconds since the epoch. */
  readonly timestamp: bigint;
  readonly fs_id: { readonly mountpoint: string };
  readonly used_bytes: { readonly value: number };
  readonly inodes_used?: { readonly value: number };
}

export interface ImageService {
  listImages(request: { readonly filter?: { readonly image?: ImageSpec } }): Promise<{
    readonly images: readonly Image[];
  }>;
  /** `image` is absent if the image is not present on the node. Without `verbose` it may lack its `healthcheck`. */
  imageStatus(request: { readonly image: ImageSpec; readonly verbose?: boolean }): Promise<{ readonly image?: Image }>;
  /**
   * Pulls an image. `image_ref` identifies it exactly, for `createContainer`.
   * @throws OperatingError `IMAGE_NAME_INVALID`, `IMAGE_PULL_FAILED`, `REGISTRY_UNAVAILABLE`
   */
  pullImage(request: PullImageRequest, options?: CallOptions): Promise<{ readonly image_ref: string }>;
  /** Succeeds if the image is not present. */
  removeImage(request: { readonly image: ImageSpec }): Promise<void>;
  imageFsInfo(): Promise<{ readonly image_filesystems: readonly FilesystemUsage[] }>;
}
