/**
 * Images as CRI v1's ImageService has them, with the standard's own names. As in `cri.ts`, 64-bit counts that a `number` holds exactly
 * are numbers, and nanoseconds are `bigint`.
 */
import type { CallOptions, PodSandboxConfig } from './cri.ts';

export interface ImageSpec {
  /** The name in a pod's spec: `nginx`, `docker.io/library/nginx:1.29`, `…@sha256:…`; or the id of an image. */
  readonly image: string;
}

export interface Image {
  readonly id: string;
  readonly repo_tags: readonly string[];
  readonly repo_digests: readonly string[];
  /** Bytes. */
  readonly size: number;
  /** The user that the image's containers run as unless the pod says otherwise: a number, or else a name. */
  readonly uid?: { readonly value: number };
  readonly username: string;
  /** Never removed to make room. */
  readonly pinned: boolean;
}

/** Credentials for a registry: a name and a password, or one of the tokens. */
export interface AuthConfig {
  readonly username?: string;
  readonly password?: string;
  readonly auth?: string;
  readonly server_address?: string;
  readonly identity_token?: string;
  readonly registry_token?: string;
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
  /** `image` is absent when the node does not have it. */
  imageStatus(request: { readonly image: ImageSpec }): Promise<{ readonly image?: Image }>;
  /**
   * Brings an image to the node; `image_ref` names it exactly, for `createContainer`.
   * @throws OperatingError `IMAGE_NAME_INVALID`, `IMAGE_PULL_FAILED`, `REGISTRY_UNAVAILABLE`
   */
  pullImage(
    request: { readonly image: ImageSpec; readonly auth?: AuthConfig; readonly sandbox_config?: PodSandboxConfig },
    options?: CallOptions,
  ): Promise<{ readonly image_ref: string }>;
  /** Succeeds when the node does not have the image. */
  removeImage(request: { readonly image: ImageSpec }): Promise<void>;
  imageFsInfo(): Promise<{ readonly image_filesystems: readonly FilesystemUsage[] }>;
}
