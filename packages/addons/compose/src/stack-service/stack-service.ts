/**
 * The StackService: one service of a Compose project or a Swarm stack, in Docker's terms. `flotilla compose` and Swarm's API write its
 * spec, and the Secrets, ConfigMaps and claims that it names. The controller makes everything else, and reports in the status.
 *
 * All names of objects mean objects in the StackService's own namespace.
 */
import type { DockerHealthcheck, HostEntry, KubeObject, MountFlag, StringMap, Ulimit } from '@flotilla/api';
import type { ResourceType } from '@flotilla/api-client';

export const stackServices: ResourceType<StackService> & { readonly apiVersion: string } = {
  apiVersion: 'compose.flotilla.dev/v1alpha1',
  group: 'compose.flotilla.dev',
  version: 'v1alpha1',
  kind: 'StackService',
  plural: 'stackservices',
  namespaced: true,
};

/** Its name is one that `toObjectName` returns. Its headless Service and its pods' only container have the same name. */
export interface StackService extends KubeObject {
  readonly spec: StackServiceSpec;
  readonly status?: StackServiceStatus | undefined;
}

export interface StackServiceSpec {
  /** The container of each replica. A change replaces the replicas. */
  readonly task: Task;
  /** Default: `replicated`. `global` is one replica on each node. A job runs until it has completed. */
  readonly mode?: 'replicated' | 'global' | 'replicated-job' | 'global-job' | undefined;
  /** Default: 1. For `replicated-job`, the number of completions. */
  readonly replicas?: number | undefined;
  /** A stopped service has no pods and publishes no ports. Its replicas keep what `task.retention` says. */
  readonly stopped?: boolean | undefined;
  /** For `replicated-job`. Default: `replicas`. */
  readonly maxConcurrent?: number | undefined;
  readonly ports?: readonly PublishedPort[] | undefined;
  /** Default: `vip`, one address that outlives the replicas. With `dnsrr` the service's names resolve to the replicas' addresses. */
  readonly endpointMode?: 'vip' | 'dnsrr' | undefined;
  /** `NAME-1`, `NAME-2` and so on resolve to the replicas on their networks, as the names of Compose's containers do. */
  readonly replicaName?: string | undefined;
  /** A new or changed task starts only once these hold. Write a service after those that it depends on. */
  readonly dependsOn?: readonly Dependency[] | undefined;
  readonly update?: UpdatePolicy | undefined;
  /** How the previous task is brought back after a failed update. */
  readonly rollback?: UpdatePolicy | undefined;
  /** Marks a container of `compose run`. It runs only once, and gives up its published ports when it has ended. */
  readonly oneOff?: OneOff | undefined;
  /** The writer's own record of this spec, which is rolled back with it. The controller does not read it. */
  readonly source?: string | undefined;
}

export interface OneOff {
  /** The service that it was made from, by its name in the compose file. */
  readonly service: string;
  /** Whether its program waits for a client to attach, and reads the end of that client's input. It needs `task.stdin`. */
  readonly attaches?: boolean | undefined;
  /** The controller deletes the StackService this long after its container has ended. `task.retention` then does not apply. Default: never. */
  readonly removeAfterSeconds?: number | undefined;
}

export interface Task {
  readonly image: string;
  /** Default: Kubernetes' rule, by the image's tag. */
  readonly pullPolicy?: 'Always' | 'IfNotPresent' | 'Never' | undefined;
  /** Names of Secrets with registry credentials. */
  readonly pullSecrets?: readonly string[] | undefined;
  /** Replaces the image's ENTRYPOINT, and discards its CMD. Like `command` and `environment` it is literal: `$(NAME)` is not expanded. */
  readonly entrypoint?: readonly string[] | undefined;
  /** Replaces the image's CMD. */
  readonly command?: readonly string[] | undefined;
  readonly environment?: StringMap | undefined;
  readonly workingDir?: string | undefined;
  /** `USER[:GROUP]`, each a number or a name in the image. */
  readonly user?: string | undefined;
  /** Supplementary group IDs. */
  readonly groups?: readonly number[] | undefined;
  /** Default: the pod's name. */
  readonly hostname?: string | undefined;
  readonly domainName?: string | undefined;
  /** Those whose keys Kubernetes allows become annotations of the pods. */
  readonly labels?: StringMap | undefined;
  readonly tty?: boolean | undefined;
  readonly stdin?: boolean | undefined;
  readonly readOnly?: boolean | undefined;
  readonly privileged?: boolean | undefined;
  readonly noNewPrivileges?: boolean | undefined;
  /** With or without `CAP_`. */
  readonly capAdd?: readonly string[] | undefined;
  readonly capDrop?: readonly string[] | undefined;
  /** The kinds of confinement that the container runs without. */
  readonly unconfined?: readonly ('seccomp' | 'apparmor')[] | undefined;
  /** The namespaces of the node that the container shares. `networkMode` says so for the network. */
  readonly hostNamespaces?: readonly ('pid' | 'ipc')[] | undefined;
  /** Whether the program runs below an init process. */
  readonly init?: boolean | undefined;
  readonly ulimits?: readonly Ulimit[] | undefined;
  /** The most processes and threads. Default: only the node's limit for a pod. */
  readonly maxPids?: number | undefined;
  /** Only those of the container's own network and IPC namespaces. */
  readonly sysctls?: StringMap | undefined;
  /** Commands that run in the container, after its start and before its stop signal. */
  readonly postStart?: readonly string[] | undefined;
  readonly preStop?: readonly string[] | undefined;
  /** A name such as `SIGINT`, or a number. Default: the image's. */
  readonly stopSignal?: string | undefined;
  /** Default: 10. */
  readonly stopGraceSeconds?: number | undefined;
  /** Whether a replica serves for a moment before it is stopped, so that no request is lost. Default: only with a published port. */
  readonly drains?: boolean | undefined;
  readonly mounts?: readonly Mount[] | undefined;
  readonly files?: readonly FileMount[] | undefined;
  /** Default: the image's HEALTHCHECK. */
  readonly healthcheck?: Healthcheck | undefined;
  /** Default: `report`, as Compose does. With `restart`, as in Swarm, an unhealthy replica is restarted, and no name resolves to it. */
  readonly onUnhealthy?: 'report' | 'restart' | undefined;
  readonly restart?: RestartPolicy | undefined;
  /** Only services that share a network reach each other. With none, only published ports are reachable. */
  readonly networks?: readonly NetworkAttachment[] | undefined;
  /**
   * Instead of `networks`:
   * - `host`: the node's network.
   * - `loopback`: only a loopback interface.
   * - `none`: an interface without any traffic. Earlier versions wrote this in place of `loopback`.
   * - `service`: the network and the name resolution of a replica of `networkService`, on whose node the replica runs.
   */
  readonly networkMode?: 'host' | 'loopback' | 'none' | 'service' | undefined;
  /** The name of a StackService. */
  readonly networkService?: string | undefined;
  readonly extraHosts?: readonly HostEntry[] | undefined;
  /** The name servers that replace the cluster's. The names of the other services are then in /etc/hosts. */
  readonly dns?: readonly string[] | undefined;
  /** As in resolv.conf, such as `ndots:2`. */
  readonly dnsOptions?: readonly string[] | undefined;
  readonly dnsSearch?: readonly string[] | undefined;
  readonly limits?: Resources | undefined;
  readonly reservations?: Resources | undefined;
  readonly placement?: Placement | undefined;
  /** Any change replaces the replicas, runs a job again, or retries an update that was rolled back. */
  readonly forceUpdate?: number | undefined;
  /** Makes a replica's data outlive its pod, as in Compose. Default, and always for jobs: it ends with the pod, as with a task of Swarm. */
  readonly retention?: Retention | undefined;
}

/** The IDs are the writer's choice: up to 20 lowercase letters and digits. */
export interface Retention {
  /** While it stays the same, a replica keeps its writable layer, if the node's runtime can. */
  readonly containerId: string;
  /** While it stays the same, a replica keeps its anonymous volumes, among them those for the image's VOLUME directories. */
  readonly volumesId: string;
  /** The nodes that have the writable layers. New pods prefer them. */
  readonly nodes?: readonly string[] | undefined;
}

export interface Mount {
  /** `shm_size` is a `tmpfs` at `/dev/shm`. */
  readonly type: 'volume' | 'bind' | 'tmpfs' | 'device';
  /** `volume`: a PersistentVolumeClaim; without one, an anonymous volume (see `Task.retention`). `bind`, `device`: an absolute path on the node. */
  readonly source?: string | undefined;
  readonly target: string;
  readonly readOnly?: boolean | undefined;
  /** `volume`: don't fill an empty one with what the image has at `target`. */
  readonly noCopy?: boolean | undefined;
  readonly subPath?: string | undefined;
  /** `bind`: what the node mounts below `source` later appears in the container. */
  readonly followsHost?: boolean | undefined;
  /** `tmpfs` only. */
  readonly sizeBytes?: number | undefined;
  /** Default: programs on the mount can be executed, also with their setuid bits. */
  readonly flags?: readonly MountFlag[] | undefined;
}

/**
 * One key of a Secret or ConfigMap as a file. A running replica keeps the content that it started with. So put a hash of the content
 * into the object's name: then a change replaces the replicas, and a rollback restores the old content.
 */
export interface FileMount {
  readonly kind: 'Secret' | 'ConfigMap';
  readonly name: string;
  readonly key: string;
  /** An absolute path. */
  readonly target: string;
  /** Default: 0o444. */
  readonly mode?: number | undefined;
}

/** A field that is absent has the image's value, if `test` is absent too. */
export type Healthcheck = DockerHealthcheck;

export interface RestartPolicy {
  /** Default: `any`, and for jobs `on-failure`. With the other two, or with `maxRestarts`, each replica is a Job. */
  readonly condition?: 'any' | 'on-failure' | 'none' | undefined;
  /**
   * How often a replica that has failed is restarted at most. Default: no limit.
   * A service that is no job ignores it with the condition `any`: earlier versions wrote it there, and ran the service without a limit.
   */
  readonly maxAttempts?: number | undefined;
  /** For a service with the condition `any` that is no job: how often a replica is restarted at most. Default: no limit. */
  readonly maxRestarts?: number | undefined;
}

export interface NetworkAttachment {
  /** As `toObjectName` returns it. A network is no object: it consists of the services that name it, and `dockerNetworkLabels` add those of other namespaces. */
  readonly name: string;
  /** Further names of the service on this network: any host names, also with `_` or `.`. List the original name if it was changed. */
  readonly aliases?: readonly string[] | undefined;
  /** A service whose networks are all internal has no egress. */
  readonly internal?: boolean | undefined;
  /** The service's virtual IP on this network, which must lie in a ServiceCIDR. Default: any. */
  readonly address?: string | undefined;
  /** Whether the service's names also have IPv6 addresses, if the cluster has both families. */
  readonly ipv6?: boolean | undefined;
}

export interface Resources {
  readonly cpus?: number | undefined;
  readonly memoryBytes?: number | undefined;
}

export interface Placement {
  /** In Swarm's syntax: `node.role==manager`, `node.labels.disk!=ssd`. */
  readonly constraints?: readonly string[] | undefined;
  /** Labels to spread the replicas over: `node.labels.zone`. */
  readonly spread?: readonly string[] | undefined;
  /** Only 0 (no limit) and 1 are supported. */
  readonly maxReplicasPerNode?: number | undefined;
}

export interface PublishedPort {
  readonly target: number;
  /** Default: a free one, which the status names. */
  readonly published?: number | undefined;
  /** Default: `TCP`. */
  readonly protocol?: 'TCP' | 'UDP' | 'SCTP' | undefined;
  /** Default: `ingress`, which answers on every node. `host` answers only on the nodes of the replicas. */
  readonly mode?: 'ingress' | 'host' | undefined;
  /** The one address that answers, such as `127.0.0.1`. Implies mode `host`. */
  readonly hostIP?: string | undefined;
}

export interface Dependency {
  /** The name of a StackService. */
  readonly service: string;
  /** `completed` needs a service that ends: a job, or one that does not restart for ever. */
  readonly condition: 'started' | 'healthy' | 'completed';
  /** Don't wait for a service that does not exist or has failed. */
  readonly optional?: boolean | undefined;
}

/** The defaults are Swarm's. */
export interface UpdatePolicy {
  /** How many replicas are replaced at a time; 0 means all. Default: 1. */
  readonly parallelism?: number | undefined;
  /** The wait between two batches. Default: 0. */
  readonly delaySeconds?: number | undefined;
  /** Default: `stop-first`. */
  readonly order?: 'stop-first' | 'start-first' | undefined;
  /** How long the last new replica must run before the update is complete. Default: 5. */
  readonly monitorSeconds?: number | undefined;
  /** The fraction of the replicas that may fail. Default: 0. */
  readonly maxFailureRatio?: number | undefined;
  /** Default: `pause`. A failed rollback is never rolled back. */
  readonly failureAction?: 'pause' | 'continue' | 'rollback' | undefined;
}

export interface StackServiceStatus {
  /** The rest describes this generation of the spec. */
  readonly observedGeneration?: number | undefined;
  readonly phase?: Phase | undefined;
  /** Why the service is `Waiting`, `Starting`, `Unhealthy` or `Failed`. */
  readonly message?: string | undefined;
  /** The label `compose.flotilla.dev/revision` of the pods of the current task. */
  readonly revision?: string | undefined;
  readonly replicas?: ReplicaCounts | undefined;
  /** The ports of the spec, each with its `published` number. */
  readonly ports?: readonly PublishedPort[] | undefined;
  /** The update that the last change of the spec began. Absent if that replaced no replica. */
  readonly update?: UpdateStatus | undefined;
  /** The generation whose spec last became the current one. */
  readonly acceptedGeneration?: number | undefined;
  /** The spec that runs. It differs from `spec` while a change waits for dependencies, and after a rollback: the controller never writes `spec`. */
  readonly currentSpec?: StackServiceSpec | undefined;
  /** The spec that ran before it. */
  readonly previousSpec?: StackServiceSpec | undefined;
  /** The VOLUME directories that nodes have found in the service's images. */
  readonly imageVolumes?: readonly string[] | undefined;
  readonly anonymousVolumes?: readonly AnonymousVolume[] | undefined;
}

/** The claim that one replica has at one target. */
export interface AnonymousVolume {
  readonly volumesId: string;
  /** The replica's number, or `node` for all replicas of a global service. */
  readonly slot: string;
  readonly target: string;
  readonly claim: string;
  /** Whether the claim is that of a named volume, which an earlier task had at this target. */
  readonly isNamed?: boolean | undefined;
}

/**
 * - `Waiting`: for dependencies.
 * - `Starting`: not all replicas of the current task run.
 * - `Running`: all run, and not all are healthy yet. `Unhealthy`: one has failed its health check.
 * - `Ready`: all run and are healthy, or have no health check.
 * - `Stopped`: the spec says so. Its pods may still be terminating.
 * - `Completed`: all have exited with 0.
 * - `Failed`: it won't run without a change: a replica has failed for good, a dependency has, or the cluster rejects the workload.
 */
export type Phase = 'Waiting' | 'Starting' | 'Running' | 'Unhealthy' | 'Ready' | 'Stopped' | 'Completed' | 'Failed';

export interface ReplicaCounts {
  readonly desired: number;
  /** Includes replicas of earlier tasks. */
  readonly running: number;
  /** Running and healthy, of the current task. */
  readonly ready: number;
  readonly completed: number;
}

export interface UpdateStatus {
  readonly state: 'updating' | 'paused' | 'completed' | 'rollback_started' | 'rollback_paused' | 'rollback_completed';
  readonly message: string;
  readonly startedAt: string;
  readonly completedAt?: string | undefined;
}
