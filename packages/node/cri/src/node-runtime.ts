/**
 * Declares the interface between the kubelet and its container runtime (process, sandbox or containerd). The caller
 * creates a runtime, passes it to `startKubelet`, and closes it after the kubelet. The kubelet has no code that is
 * specific to one runtime.
 *
 * `containers`, `images` and `stats` are CRI v1's services, so a gRPC client of containerd can implement them directly.
 * This file adds what CRI lacks: connections to pods, and notices that become pod Events. Every runtime passes the
 * `runtimeCompliance` suite.
 *
 * A runtime rotates its containers' logs itself (5 files of 10 MiB each), so that a program with a lot of output cannot
 * fill the disk.
 */
import type { Dial } from '@flotilla/base';
import type { PodSandboxMetadata, RuntimeService } from './cri.ts';
import type { ImageService } from './cri-images.ts';
import type { StatsService } from './cri-stats.ts';
import type { StreamingService } from './streaming.ts';

export interface NodeRuntime {
  /** The service that manages pod sandboxes and their containers. */
  readonly containers: RuntimeService;
  /**
   * The service that manages images. Undefined if the runtime has no images and runs only host programs (`hostImage`).
   */
  readonly images: ImageService | undefined;
  /**
   * Returns true if a container that runs host programs (`hostImage`) can execute this program. A runtime that does not
   * support `hostImage` omits this method.
   */
  hasProgram?(program: string): boolean;
  /** True if the node is a whole machine: it runs as root, in the machine's network namespace. Default: false. */
  readonly isMachine?: boolean;
  /** The resources (`cpu`, `memory`) for which the runtime can enforce pod-level limits. Default: none. */
  readonly podLimits?: readonly string[];
  /** True if the runtime can mount image volumes. Default: false, and a pod with an image volume is rejected. */
  readonly mountsImages?: boolean;
  /**
   * Returns the reason why pods with `hostUsers: false` cannot run on this node, or undefined if they can. A runtime
   * that never supports user namespaces lists the field in `rejects` instead.
   */
  userNamespaceProblem?(): string | undefined;
  /**
   * The uid of the non-root user who runs the runtime. Set only if the runtime supports keep-id mode, in which that
   * user's uid and gid are the same inside a container (`ContainerConfig.user_files`).
   */
  readonly ownUser?: number | undefined;
  /** True if the runtime can keep a container's writable layer for a later container (`ContainerConfig.kept_layer`). */
  readonly keepsLayers?: boolean;
  /**
   * True if the runtime reads the machine's CDI specs itself. Default: false, and the kubelet converts CDI devices to
   * device nodes, mounts and environment variables.
   */
  readonly injectsCdiDevices?: boolean;
  /**
   * Returns true if the host's mount at this path has not propagated into the runtime's mount namespace. A runtime that
   * shares the host's mounts omits this method.
   */
  missesMount?(path: string): boolean;
  /**
   * Set if containers are plain host processes. Their volumes are then symlinks, and they run as the uid `user` unless
   * they specify another. Default: volumes are mounted, and a container without an image starts as root.
   */
  readonly plainProcesses?: { readonly user: number };
  readonly stats: StatsService;
  readonly streaming: StreamingService;
  /**
   * Changes the ownership of files to container users. Undefined if containers can have only one uid, which already
   * owns all the kubelet's files.
   */
  readonly fileOwners: FileOwners | undefined;
  /**
   * True if each pod has its own port space. Otherwise pods share the host's ports, and the kubelet records an Event
   * when a Service already listens on a port that the pod declares.
   */
  readonly podsHaveOwnPorts: boolean;
  /**
   * Pod fields that the runtime ignores, e.g. `SecurityContext.privileged`. The kubelet records an Event for a pod that
   * sets such a field.
   */
  readonly ignores: readonly string[];
  /**
   * Pod fields that the runtime does not support and that are unsafe to ignore, e.g. `Container.volumeDevices`. The
   * kubelet starts no container of a pod that sets such a field.
   */
  readonly rejects: readonly string[];
  /**
   * Opens a connection to a pod IP, or to another address at which a pod is served, from a network namespace that can
   * reach the address.
   */
  readonly dial: Dial;
  /**
   * Yields each of the runtime's notices about pods once, until the signal is aborted. The kubelet records the notices
   * as Events.
   */
  notices(options: { readonly signal: AbortSignal }): AsyncIterable<RuntimeNotice>;
  /**
   * Closes the runtime. Its containers keep running, and a later runtime on the same directory adopts them. Idempotent.
   */
  close(): Promise<void>;
}

/** Runs the programs that transfer the ownership of files to a container's user or group. */
export interface FileOwners {
  /**
   * Runs a program as root in the containers' user namespace, with the host's mounts.
   * @param id the uid or gid to which the program transfers the ownership of files
   * @throws OperatingError `MOUNT_FAILED`, `ID_NOT_MAPPED`
   */
  run(argv: readonly string[], id: number): Promise<void>;
}

/**
 * A message from the runtime about a pod. It reports an unsupported feature or a problem, and advises the user what to
 * do.
 */
export interface RuntimeNotice {
  readonly pod: PodSandboxMetadata;
  readonly type: 'Normal' | 'Warning';
  /** The reason of the Event, as one CamelCase word. */
  readonly reason: string;
  readonly message: string;
}

/** The entry of `rejects` in a runtime that can't leave out the image's groups. The node's status reports that too. */
export const groupsPolicyField = 'PodSecurityContext.supplementalGroupsPolicy';

/** The entry of `rejects` in a runtime that can't make the mounts below a volume read-only. */
export const recursiveReadOnlyField = 'VolumeMount.recursiveReadOnly';
