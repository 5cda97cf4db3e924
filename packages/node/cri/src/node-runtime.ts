/**
 * The interface between the kubelet and its container runtime: process, sandbox or containerd. The caller creates a
 * runtime, passes it to `startKubelet`, and closes it after the kubelet. The kubelet knows no runtime by name.
 *
 * `containers`, `images` and `stats` are CRI v1's services, so that a gRPC client of containerd fits as it is. This
 * file adds what CRI lacks: connections to pods, and notices for pod events. Every runtime passes the
 * `runtimeCompliance` suite.
 *
 * A runtime rotates its containers' logs itself (5 files of 10 MiB each), so a chatty program cannot fill the disk.
 */
import type { Dial } from '@flotilla/base';
import type { PodSandboxMetadata, RuntimeService } from './cri.ts';
import type { ImageService } from './cri-images.ts';
import type { StatsService } from './cri-stats.ts';
import type { StreamingService } from './streaming.ts';

export interface NodeRuntime {
  /** Pod sandboxes and their containers. */
  readonly containers: RuntimeService;
  /** Undefined for a runtime that runs only `hostImage`. */
  readonly images: ImageService | undefined;
  /** True if a container with `hostImage` can run this program. A runtime without `hostImage` omits this method. */
  hasProgram?(program: string): boolean;
  /** True if the node has its machine to itself: it runs as root, in the machine's network. Default: false. */
  readonly isMachine?: boolean;
  /** The resources, of `cpu` and `memory`, that it can limit for all containers of a pod together. Default: none. */
  readonly podLimits?: readonly string[];
  /** True if it mounts image volumes. Default: a pod with an image volume is rejected. */
  readonly mountsImages?: boolean;
  /** Says why pods can't have `hostUsers: false` here; undefined if they can. A runtime that never can rejects the field instead. */
  userNamespaceProblem?(): string | undefined;
  /** The uid of the ordinary user who runs it, if a container can keep that user's ids (`ContainerConfig.user_files`). */
  readonly ownUser?: number | undefined;
  /** True if it honors `ContainerConfig.kept_layer`. */
  readonly keepsLayers?: boolean;
  /** True if it reads the machine's CDI specs itself. Default: the kubelet turns CDI devices into devices, mounts and variables. */
  readonly injectsCdiDevices?: boolean;
  /** True if the machine's mount at this path has not propagated to the runtime. Default: it shares the machine's mounts. */
  missesMount?(path: string): boolean;
  /**
   * True if containers are plain host processes: their volumes are symlinks, and they run as this user unless they set
   * one. Default: volumes are mounted, and a container without an image starts as root.
   */
  readonly plainProcesses?: { readonly user: number };
  readonly stats: StatsService;
  readonly streaming: StreamingService;
  /** Undefined if containers have only one uid, which owns all the kubelet's files. */
  readonly fileOwners: FileOwners | undefined;
  /**
   * True if each pod has its own port space. Otherwise pods share the host's ports, and the kubelet records an event
   * when a Service already holds a port that the pod declares.
   */
  readonly podsHaveOwnPorts: boolean;
  /** Pod fields that the runtime ignores, e.g. `SecurityContext.privileged`. The kubelet records an event for them. */
  readonly ignores: readonly string[];
  /**
   * Unsupported pod fields that must not be ignored, e.g. `PodSpec.resourceClaims`. The kubelet starts no container of such
   * a pod.
   */
  readonly rejects: readonly string[];
  /** Connects to a pod IP, or to an address that the pod is served at, from a network that can reach it. */
  readonly dial: Dial;
  /** Yields each notice once, until the signal is aborted. The kubelet records them as events. */
  notices(options: { readonly signal: AbortSignal }): AsyncIterable<RuntimeNotice>;
  /**
   * Closes the runtime. Its containers keep running, and a later runtime on the same directory adopts them. Idempotent.
   */
  close(): Promise<void>;
}

/** Runs the programs that change the ownership of files to the containers' users and groups. */
export interface FileOwners {
  /**
   * Runs a program as root in the containers' user namespace, with the host's mounts.
   * @param id the uid or gid that the files get
   * @throws OperatingError `MOUNT_FAILED`, `ID_NOT_MAPPED`
   */
  run(argv: readonly string[], id: number): Promise<void>;
}

/** A message about a pod: an unsupported feature, or a problem that the runtime found, with advice. */
export interface RuntimeNotice {
  readonly pod: PodSandboxMetadata;
  readonly type: 'Normal' | 'Warning';
  /** One CamelCase word. */
  readonly reason: string;
  readonly message: string;
}
