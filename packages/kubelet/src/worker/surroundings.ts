/** The state that all pod workers of a kubelet share. */
import type { Container, Pod, Service } from '@flotilla/api';
import type { ApiClient, EventDraft, EventRecorder } from '@flotilla/api-client';
import type { Clock, Logger, Randomness } from '@flotilla/base';
import type { NodeRuntime, RuntimeService } from '@flotilla/cri';
import type { NodeDns } from '../container/config/dns-config.ts';
import type { PodPlace } from '../pod/downward-api.ts';
import type { StatusManager } from '../status/status-manager.ts';
import type { ConfigWatches } from '../volume/config-watches.ts';
import type { PodDirectories } from '../volume/pod-directories.ts';

export interface PodSurroundings {
  readonly runtime: RuntimeService;
  readonly dial: NodeRuntime['dial'];
  readonly images: NodeRuntime['images'];
  readonly stats: NodeRuntime['stats'];
  readonly fileOwners: NodeRuntime['fileOwners'];
  readonly ignores: NodeRuntime['ignores'];
  readonly rejects: NodeRuntime['rejects'];
  readonly plainProcesses: NodeRuntime['plainProcesses'];
  /** The runtime can make volumes of images. */
  readonly mountsImages: boolean;
  /** Whether containers can run this program without an image. */
  hasProgram(program: string): boolean;
  /** Prefix of container ids in statuses. */
  readonly runtimeName: string;
  readonly client: ApiClient;
  readonly configWatches: ConfigWatches;
  /** The services of all namespaces. */
  services(): Promise<readonly Service[]>;
  readonly dns: NodeDns | undefined;
  readonly statuses: StatusManager;
  readonly events: EventRecorder;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly logger: Logger;
  readonly node: Omit<PodPlace, 'podAddresses'> & { readonly hostname: string; readonly memoryBytes: number };
  /** Directory of all pods' volumes. */
  readonly podsDirectory: string;
  readonly directories: PodDirectories;
  /** Directory of all pods' logs. */
  readonly logsDirectory: string;
  /** Ports that the container will want and can't have; what to tell its owner. */
  portClashes(pod: Pod, container: Container): readonly string[];
  /** Why the node does not take the pod, or undefined. Called once for each pod. */
  refusalOf(pod: Pod, signal: AbortSignal): Promise<PodFailure | undefined>;
  /** Why the node has no room for what a running pod asks for now, or undefined. */
  resizeRefusalOf(pod: Pod): PodFailure | undefined;
}

/** The reason why the kubelet itself fails a pod. */
export interface PodFailure {
  readonly reason: string;
  readonly message: string;
  /** The node ends the pod for its own reasons, so a controller that counts failures may ignore this one. */
  readonly isDisruption?: boolean;
}

export function recordAbout({ events }: PodSurroundings, pod: Pod, event: EventDraft): void {
  events.record({ apiVersion: 'v1', kind: 'Pod', metadata: pod.metadata }, event);
}
