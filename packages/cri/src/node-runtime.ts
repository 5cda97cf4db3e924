/**
 * The seam between the kubelet and what runs its containers: processes of the machine, a sandbox of namespaces, or
 * containerd. The caller makes a runtime, gives it to `startKubelet`, and closes it after the kubelet; the kubelet
 * knows no runtime by name.
 *
 * `containers`, `images` and `stats` are CRI v1's services, so that a gRPC client of containerd fits as it is. This
 * file adds what CRI lacks: connections to pods, and notices for their owners. The contract is a suite,
 * `runtimeCompliance`; every runtime passes it.
 *
 * A runtime bounds the logs of its containers itself (5 files of 10 MiB each): a program that writes without end fills
 * no disk.
 */
import type { Dial } from '@flotilla/base';
import type { PodSandboxMetadata, RuntimeService } from './cri.ts';
import type { ImageService } from './cri-images.ts';
import type { StatsService } from './cri-stats.ts';
import type { StreamingService } from './streaming.ts';

export interface NodeRuntime {
  /** Sandboxes of pods, and their containers. */
  readonly containers: RuntimeService;
  /** Undefined: containers run the machine's own programs, and an image is no more than a name. */
  readonly images: ImageService | undefined;
  /**
   * Whether the machine has this program for containers whose image is unavailable. A runtime with images that lacks
   * this method runs no container without its image.
   */
  hasProgram?(program: string): boolean;
  /** A mount may name an image. Default: a pod with such a volume is refused. */
  readonly mountsImages?: boolean;
  /**
   * Containers are processes of the machine. They reach their volumes by links, and they have this user unless they name one.
   * Default: volumes are mounted, and a container without an image begins as root.
   */
  readonly plainProcesses?: { readonly user: number };
  readonly stats: StatsService;
  readonly streaming: StreamingService;
  /** Undefined: containers have one user, to whom all files of the kubelet belong. */
  readonly fileOwners: FileOwners | undefined;
  /**
   * Each pod has every port number for itself. False: pods listen on the machine's ports, and the kubelet tells a pod's owner when a
   * service already holds the port that a program of the pod will want.
   */
  readonly podsHaveOwnPorts: boolean;
  /** Fields of pods that the runtime can't honour, e.g. `SecurityContext.privileged`; the kubelet tells the pods' owners. */
  readonly ignores: readonly string[];
  /** Fields without which a pod must not run, e.g. `PodSpec.hostUsers`; the kubelet starts no container of such a pod. */
  readonly rejects: readonly string[];
  /** Connects to a pod, at its address or at one that it is served at, from where its network can be reached. */
  readonly dial: Dial;
  /** Yields facts for the owners of pods, each once; the kubelet makes events of them. Ends with the signal. */
  notices(options: { readonly signal: AbortSignal }): AsyncIterable<RuntimeNotice>;
  /**
   * Closes the runtime. Its containers keep running, and a later runtime on the same directory adopts them. Idempotent.
   */
  close(): Promise<void>;
}

/** Runs the programs that give files to the users and groups of containers. */
export interface FileOwners {
  /** Runs a program as root of the containers' users, on the machine's files. @throws OperatingError `MOUNT_FAILED` */
  run(words: readonly string[]): Promise<void>;
}

/** A message about a pod: a feature that the runtime can't give it, or a problem that the runtime found, with advice. */
export interface RuntimeNotice {
  readonly pod: PodSandboxMetadata;
  readonly type: 'Normal' | 'Warning';
  /** One CamelCase word. */
  readonly reason: string;
  readonly message: string;
}
