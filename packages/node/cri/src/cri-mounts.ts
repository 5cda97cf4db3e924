/** Declares the mounts and devices of a container in CRI v1. */

export interface Mount {
  readonly container_path: string;
  readonly host_path: string;
  readonly readonly: boolean;
  /** True if the mounts below a `readonly` mount are read-only too. */
  readonly recursive_read_only?: boolean;
  /** True if the mounts below `host_path` are left out. This is our addition to CRI. */
  readonly omits_submounts?: boolean;
  /** Mount propagation between host and container. Default: private. */
  readonly propagation?: MountPropagation;
  /**
   * True if `host_path` is a resolved subPath of a volume. A container could replace such a path with a symlink at any
   * moment. This is our addition to CRI.
   */
  readonly is_sub_path?: boolean;
  /**
   * If true, an empty volume is first populated with the files that the container's image has at `container_path`. This
   * is our addition to CRI.
   */
  readonly fills_from_image?: boolean;
  /**
   * True if `host_path` is a device node that the container may open. The sandbox runtime converts `devices` to such
   * mounts. This is our addition to CRI.
   */
  readonly is_device?: boolean;
  /** Additional mount flags. This is our addition to CRI. */
  readonly flags?: readonly ('noexec' | 'nosuid')[];
  /** A new tmpfs to mount instead of `host_path`. Default size: the kernel's. This is our addition to CRI. */
  readonly tmpfs?: { readonly mode: number; readonly size_bytes?: number | undefined };
  /**
   * The owner, as the container sees it, of the tmpfs or else of the file at `host_path`, which no container may be able
   * to replace. This is our addition to CRI.
   */
  readonly owner?: { readonly uid: number; readonly gid: number };
  /** An image to mount read-only instead of `host_path`. The image must be present on the node. */
  readonly image?: { readonly image: string };
  /** The directory within `image` to mount. Default: the whole image. */
  readonly image_sub_path?: string;
}

/** A device node of the machine that a container may open. */
export interface Device {
  readonly container_path: string;
  /** The path of the device node on the host. A directory means all device nodes below that directory. */
  readonly host_path: string;
  /** The allowed access, as any combination of `r` (read), `w` (write) and `m` (mknod). */
  readonly permissions: string;
}

export type MountPropagation = 'PROPAGATION_PRIVATE' | 'PROPAGATION_HOST_TO_CONTAINER' | 'PROPAGATION_BIDIRECTIONAL';
