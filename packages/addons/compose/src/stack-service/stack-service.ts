/**
 * This file defines the StackService, the custom resource that describes one service of a Compose project or a Swarm
 * stack in Docker's terms. `flotilla compose` and the Swarm API write its spec, along with the Secrets, ConfigMaps and
 * PersistentVolumeClaims that the spec refers to. The Compose controller creates all other objects and reports progress
 * in the status.
 *
 * All object names in a spec refer to objects in the StackService's own namespace.
 */
import type {
  DockerHealthcheck,
  DockerMountOptions,
  HostEntry,
  KubeObject,
  MountFlag,
  StringMap,
  Ulimit,
} from '@flotilla/api';
import type { ResourceType } from '@flotilla/api-client';

export const stackServices: ResourceType<StackService> & { readonly apiVersion: string } = {
  apiVersion: 'compose.flotilla.dev/v1alpha1',
  group: 'compose.flotilla.dev',
  version: 'v1alpha1',
  kind: 'StackService',
  plural: 'stackservices',
  namespaced: true,
};

/**
 * One service of a Compose project or a Swarm stack. Its name must be a result of `toObjectName`, and is also the name
 * of its headless Service and of the only container in its pods.
 */
export interface StackService extends KubeObject {
  readonly spec: StackServiceSpec;
  readonly status?: StackServiceStatus | undefined;
}

export interface StackServiceSpec {
  /** The container that each replica runs. Changing the task replaces the replicas. */
  readonly task: Task;
  /**
   * How the service is run. `global` runs one replica on each node, and the two job modes run until they complete.
   * Default: `replicated`.
   */
  readonly mode?: 'replicated' | 'global' | 'replicated-job' | 'global-job' | undefined;
  /** The number of replicas or, in mode `replicated-job`, the number of completions. Default: 1. */
  readonly replicas?: number | undefined;
  /**
   * Whether the service is stopped. A stopped service has no pods and publishes no ports, but the data covered by
   * `task.retention` is kept.
   */
  readonly stopped?: boolean | undefined;
  /** In mode `replicated-job`, the maximum number of replicas that run at the same time. Default: `replicas`. */
  readonly maxConcurrent?: number | undefined;
  readonly ports?: readonly PublishedPort[] | undefined;
  /**
   * How the service's DNS names resolve: with `vip` to one virtual IP that outlives the replicas, and with `dnsrr` to
   * the addresses of the replicas. Default: `vip`.
   */
  readonly endpointMode?: 'vip' | 'dnsrr' | undefined;
  /**
   * The prefix of the DNS names of individual replicas. `NAME-1`, `NAME-2` and so on resolve to the replicas on their
   * networks, as container names do in Docker Compose.
   */
  readonly replicaName?: string | undefined;
  /** The name of the only replica, for a service without `replicaName`. */
  readonly containerName?: string | undefined;
  /**
   * The conditions on other services that must be met before a new or changed task starts. Clients should write a
   * StackService after the StackServices that it depends on.
   */
  readonly dependsOn?: readonly Dependency[] | undefined;
  readonly update?: UpdatePolicy | undefined;
  /** The policy for rolling back to the previous task after a failed update. */
  readonly rollback?: UpdatePolicy | undefined;
  /**
   * Set if the service is a one-off container of `compose run`. Such a container runs only once, and releases its
   * published ports when it exits.
   */
  readonly oneOff?: OneOff | undefined;
  /**
   * Opaque text in which the client that wrote this spec keeps its own form of the spec. It is rolled back together
   * with the spec. The controller does not read it.
   */
  readonly source?: string | undefined;
}

export interface OneOff {
  /** The name, in the compose file, of the service from which the one-off container was created. */
  readonly service: string;
  /**
   * Whether the container's program waits for a client to attach, and gets EOF when that client's input ends. Requires
   * `task.stdin`.
   */
  readonly attaches?: boolean | undefined;
  /**
   * Seconds after the container exits until the controller deletes the StackService. If this is set, `task.retention`
   * does not apply. Default: never deleted.
   */
  readonly removeAfterSeconds?: number | undefined;
}

export interface Task {
  readonly image: string;
  /** The image pull policy. Default: derived from the image's tag, as in Kubernetes. */
  readonly pullPolicy?: 'Always' | 'IfNotPresent' | 'Never' | undefined;
  /** Names of Secrets with registry credentials. */
  readonly pullSecrets?: readonly string[] | undefined;
  /**
   * Replaces the image's ENTRYPOINT and discards the image's CMD. The values of `entrypoint`, `command` and
   * `environment` are literal: `$(NAME)` is not expanded.
   */
  readonly entrypoint?: readonly string[] | undefined;
  /** Replaces the image's CMD. */
  readonly command?: readonly string[] | undefined;
  readonly environment?: StringMap | undefined;
  /** The names of the image's environment variables that the container does not inherit. */
  readonly unsetVariables?: readonly string[] | undefined;
  readonly workingDir?: string | undefined;
  /**
   * The user that the container runs as, in the form `USER[:GROUP]`. Each part is a numeric ID or a name defined in the
   * image.
   */
  readonly user?: string | undefined;
  /** Supplementary group IDs. */
  readonly groups?: readonly number[] | undefined;
  /** The container's hostname. Default: the replica's ID, or the pod's name if the task has no `retention`. */
  readonly hostname?: string | undefined;
  readonly domainName?: string | undefined;
  /** The container's Docker labels. Labels whose keys are valid in Kubernetes become annotations of the pods. */
  readonly labels?: StringMap | undefined;
  readonly tty?: boolean | undefined;
  readonly stdin?: boolean | undefined;
  readonly readOnly?: boolean | undefined;
  readonly privileged?: boolean | undefined;
  readonly noNewPrivileges?: boolean | undefined;
  /** Linux capabilities to add. The `CAP_` prefix is optional. */
  readonly capAdd?: readonly string[] | undefined;
  readonly capDrop?: readonly string[] | undefined;
  /** The security profiles that are turned off for the container. */
  readonly unconfined?: readonly ('seccomp' | 'apparmor')[] | undefined;
  /**
   * The node's Linux namespaces that the container shares. To share the node's network namespace, use `networkMode`.
   */
  readonly hostNamespaces?: readonly ('pid' | 'ipc')[] | undefined;
  /** Whether the container's program runs as the child of an init process. */
  readonly init?: boolean | undefined;
  readonly ulimits?: readonly Ulimit[] | undefined;
  /** The maximum number of processes and threads in the container. Default: only the node's per-pod limit applies. */
  readonly maxPids?: number | undefined;
  /** If true, the container's output reaches only attached clients, as with Docker's logging driver `none`. */
  readonly keepsNoLog?: boolean | undefined;
  /**
   * Kernel parameters to set. Only sysctls that are scoped to the container's own network and IPC namespaces are
   * allowed.
   */
  readonly sysctls?: StringMap | undefined;
  /**
   * Lifecycle hooks that run in the container: `postStart` after the container starts, and `preStop` before it gets its
   * stop signal.
   */
  readonly postStart?: readonly string[] | undefined;
  readonly preStop?: readonly string[] | undefined;
  /**
   * The signal that stops the container, as a name such as `SIGINT` or as a number. Default: the image's STOPSIGNAL.
   */
  readonly stopSignal?: string | undefined;
  /** Seconds between the stop signal and SIGKILL when a replica is stopped. Default: 10. */
  readonly stopGraceSeconds?: number | undefined;
  /**
   * Whether a terminating replica keeps serving briefly before it gets its stop signal, so that no request is lost.
   * Default: true only if the service publishes a port.
   */
  readonly drains?: boolean | undefined;
  readonly mounts?: readonly Mount[] | undefined;
  readonly files?: readonly FileMount[] | undefined;
  /** See `DockerOptions.protectedClaims`. */
  readonly protectedClaims?: readonly string[] | undefined;
  /** The container's health check. Default: the image's HEALTHCHECK. */
  readonly healthcheck?: Healthcheck | undefined;
  /**
   * What happens when a replica fails its health check. `report` (the default) only reports the failure, as Compose
   * does. `restart` restarts the replica and removes it from DNS, as Swarm does.
   */
  readonly onUnhealthy?: 'report' | 'restart' | undefined;
  readonly restart?: RestartPolicy | undefined;
  /**
   * The networks that the service is attached to. Two services can reach each other only if they share a network. A
   * service without networks is reachable only on its published ports.
   */
  readonly networks?: readonly NetworkAttachment[] | undefined;
  /**
   * A special network mode, used instead of `networks`:
   * - `host`: the container uses the node's network.
   * - `loopback`: the container has only a loopback interface.
   * - `service`: the container shares the network and name resolution of a replica of `networkService`, and runs on
   *   that replica's node.
   */
  readonly networkMode?: 'host' | 'loopback' | 'service' | undefined;
  /** With `networkMode: service`, the name of the StackService whose network the container shares. */
  readonly networkService?: string | undefined;
  readonly extraHosts?: readonly HostEntry[] | undefined;
  /**
   * Name servers that replace the cluster DNS. If this is set, the names of the other services are written to the
   * container's /etc/hosts.
   */
  readonly dns?: readonly string[] | undefined;
  /** Resolver options in the syntax of resolv.conf, such as `ndots:2`. */
  readonly dnsOptions?: readonly string[] | undefined;
  readonly dnsSearch?: readonly string[] | undefined;
  readonly limits?: Resources | undefined;
  readonly reservations?: Resources | undefined;
  readonly placement?: Placement | undefined;
  /**
   * A counter for forcing an update. Changing its value replaces the replicas, runs a job again, or retries an update
   * that was rolled back.
   */
  readonly forceUpdate?: number | undefined;
  /**
   * Makes a replica's data outlive its pod, as in Compose. If this is unset, and always for jobs, the data is deleted
   * with the pod, as for a Swarm task.
   */
  readonly retention?: Retention | undefined;
  /** Other services whose first replica shares its anonymous volumes, including its image's VOLUME directories. */
  readonly volumesFrom?: readonly VolumeSource[] | undefined;
}

export interface VolumeSource {
  readonly service: string;
  readonly readOnly?: boolean | undefined;
}

/**
 * Controls how long a replica's data is kept. The client that writes the spec chooses `containerId` and `volumesId`,
 * each of up to 20 lowercase letters and digits.
 */
export interface Retention {
  /**
   * The seed of the replicas' IDs. As long as it is unchanged, each replica keeps its hostname, image and log, and its
   * writable layer if the node's runtime supports that.
   */
  readonly containerId: string;
  /**
   * Identifies the replicas' anonymous volumes, including those for the image's VOLUME directories. As long as this ID
   * is unchanged, each replica keeps its volumes.
   */
  readonly volumesId: string;
  /** The node that has each replica, by slot. The replica's next pod prefers that node. */
  readonly nodes?: StringMap | undefined;
}

export interface Mount {
  /** The type of the mount. Compose's `shm_size` is expressed as a `tmpfs` mount at `/dev/shm`. */
  readonly type: 'volume' | 'bind' | 'tmpfs' | 'device';
  /**
   * The source of the mount. For `volume`, it is the name of a PersistentVolumeClaim, or unset for an anonymous volume
   * (see `Task.retention`). For `bind` and `device`, it is an absolute path on the node.
   */
  readonly source?: string | undefined;
  readonly target: string;
  readonly readOnly?: boolean | undefined;
  /** For a `volume` mount: if true, an empty volume is not populated with the image's files at `target`. */
  readonly noCopy?: boolean | undefined;
  readonly subPath?: string | undefined;
  /**
   * For a `bind` mount: if true, file systems that the node later mounts under `source` also appear in the container.
   */
  readonly followsHost?: boolean | undefined;
  /** The size limit of a `tmpfs` mount, in bytes. */
  readonly sizeBytes?: number | undefined;
  /** The permission bits of a `tmpfs` mount. Default: 0o1777. */
  readonly mode?: number | undefined;
  /** The owner of a `tmpfs` mount. Default: root. */
  readonly owner?: DockerMountOptions['owner'];
  /** For a `bind` mount: if true, a missing `source` is an error. Default: it is created as a directory. */
  readonly mustExist?: boolean | undefined;
  /**
   * For a `bind` mount: whether the mounts below `source` are left out, stay writable, or must be read-only. Default:
   * below a `readOnly` mount, they are read-only if the node supports that.
   */
  readonly recursive?: 'disabled' | 'writable' | 'readonly' | undefined;
  /**
   * Mount flags, such as `noexec`. By default, programs on the mount can be executed and their setuid bits take effect.
   */
  readonly flags?: readonly MountFlag[] | undefined;
}

/**
 * Mounts one key of a Secret or ConfigMap as a file. A running replica keeps the content that it started with, so
 * clients should put a hash of the content into the object's name. A change of content then replaces the replicas, and
 * a rollback restores the old content.
 */
export interface FileMount {
  readonly kind: 'Secret' | 'ConfigMap';
  readonly name: string;
  readonly key: string;
  /** The absolute path of the file in the container. */
  readonly target: string;
  /** Default: root. */
  readonly owner?: DockerMountOptions['owner'];
  /** The file's permission bits. Default: 0o444. */
  readonly mode?: number | undefined;
}

/** A Docker health check. If `test` is unset, each other unset field takes its value from the image's HEALTHCHECK. */
export type Healthcheck = DockerHealthcheck;

export interface RestartPolicy {
  /**
   * When a replica is restarted. Default: `any`, or `on-failure` for jobs. With `on-failure`, `none` or `maxAttempts`,
   * each replica runs as a Kubernetes Job.
   */
  readonly condition?: 'any' | 'on-failure' | 'none' | undefined;
  /** The maximum number of times that a replica is restarted. Default: no limit. */
  readonly maxAttempts?: number | undefined;
}

export interface NetworkAttachment {
  /**
   * The network's name, as `toObjectName` returns it. A network is not an API object: it consists of the services that
   * list its name, plus services in other namespaces that are added through `dockerNetworkLabels`.
   */
  readonly name: string;
  /**
   * Additional DNS names of the service on this network. Any host name is allowed, including names with `_` or `.`. If
   * the service's name had to be changed for Kubernetes, list the original name here.
   */
  readonly aliases?: readonly string[] | undefined;
  /** Whether the network is internal. A service that is attached only to internal networks has no egress. */
  readonly internal?: boolean | undefined;
  /** The service's virtual IP on this network, which must be within a ServiceCIDR. Default: allocated automatically. */
  readonly address?: string | undefined;
  /** Whether the service's DNS names also resolve to IPv6 addresses, if the cluster is dual-stack. */
  readonly ipv6?: boolean | undefined;
}

export interface Resources {
  readonly cpus?: number | undefined;
  readonly memoryBytes?: number | undefined;
}

export interface Placement {
  /** Placement constraints in Swarm's syntax, such as `node.role==manager` or `node.labels.disk!=ssd`. */
  readonly constraints?: readonly string[] | undefined;
  /** Node labels across whose values the replicas are spread, such as `node.labels.zone`. */
  readonly spread?: readonly string[] | undefined;
  /** The maximum number of replicas on one node. Only 0 (no limit) and 1 are supported. */
  readonly maxReplicasPerNode?: number | undefined;
}

export interface PublishedPort {
  readonly target: number;
  /** The port number that is published on the nodes. Default: a free port, which is reported in the status. */
  readonly published?: number | undefined;
  /** The port's protocol. Default: `TCP`. */
  readonly protocol?: 'TCP' | 'UDP' | 'SCTP' | undefined;
  /**
   * Where the port is published: `ingress` on every node, and `host` only on the nodes that run a replica. Default:
   * `ingress`.
   */
  readonly mode?: 'ingress' | 'host' | undefined;
  /** The only node address on which the port is published, such as `127.0.0.1`. Setting it implies mode `host`. */
  readonly hostIP?: string | undefined;
}

export interface Dependency {
  /** The name of the StackService to wait for. */
  readonly service: string;
  /**
   * The state that the dependency must reach. `completed` requires a dependency that can finish: a job, or a service
   * that is not restarted forever.
   */
  readonly condition: 'started' | 'healthy' | 'completed';
  /** If true, the dependent service does not wait when this dependency does not exist or has failed. */
  readonly optional?: boolean | undefined;
  /** Acts as `optional`, but only for one `compose start` or `restart`. Each such command sets it anew. */
  readonly isWaived?: boolean | undefined;
}

/** Controls how replicas are replaced during an update or a rollback. The defaults are the same as in Swarm. */
export interface UpdatePolicy {
  /** How many replicas are replaced at a time; 0 means all. Default: 1. */
  readonly parallelism?: number | undefined;
  /** Seconds to wait between two batches of replaced replicas. Default: 0. */
  readonly delaySeconds?: number | undefined;
  /** Whether an old replica is stopped before or after its replacement starts. Default: `stop-first`. */
  readonly order?: 'stop-first' | 'start-first' | undefined;
  /** Seconds that the last new replica must run before the update is complete. Default: 5. */
  readonly monitorSeconds?: number | undefined;
  /** The fraction of the replicas that may fail before the update counts as failed. Default: 0. */
  readonly maxFailureRatio?: number | undefined;
  /** The action to take when the update fails. Default: `pause`. A failed rollback is never itself rolled back. */
  readonly failureAction?: 'pause' | 'continue' | 'rollback' | undefined;
}

export interface StackServiceStatus {
  /** The generation of the spec that the other status fields describe. */
  readonly observedGeneration?: number | undefined;
  readonly phase?: Phase | undefined;
  /** Why the service is `Waiting`, `Starting`, `Unhealthy` or `Failed`. */
  readonly message?: string | undefined;
  /**
   * A hash of the settings that the current replicas run with. Their pods carry it in the label
   * `compose.flotilla.dev/revision`.
   */
  readonly revision?: string | undefined;
  readonly replicas?: ReplicaCounts | undefined;
  /** The ports from the spec, each with the `published` port number filled in. */
  readonly ports?: readonly PublishedPort[] | undefined;
  /** The status of the update that the last spec change started. Absent if that change did not replace any replica. */
  readonly update?: UpdateStatus | undefined;
  /** The generation whose spec was most recently accepted as `currentSpec`. */
  readonly acceptedGeneration?: number | undefined;
  /**
   * The spec that is actually running. It differs from `spec` while a change waits for dependencies, and after a
   * rollback, because the controller never writes `spec`.
   */
  readonly currentSpec?: StackServiceSpec | undefined;
  /** The spec that was running before `currentSpec`. */
  readonly previousSpec?: StackServiceSpec | undefined;
  /** True if the service is `Starting` or `Failed` although the programs of all replicas were started, and some have exited. */
  readonly hasStarted?: boolean | undefined;
  /** True if the replicas are known to have no health check, neither in the spec nor in their image. */
  readonly lacksHealthcheck?: boolean | undefined;
  /** How often each slot was scaled away. The count is part of a replica's ID, so a slot that returns has a new replica. */
  readonly slotRemovals?: Readonly<Record<string, number>> | undefined;
  /** The VOLUME directories that nodes have found in the service's images. */
  readonly imageVolumes?: readonly string[] | undefined;
  readonly anonymousVolumes?: readonly AnonymousVolume[] | undefined;
  /** The claims that `task.volumesFrom` stands for. */
  readonly inheritedVolumes?: readonly InheritedVolume[] | undefined;
}

export interface InheritedVolume {
  readonly target: string;
  readonly claim: string;
  readonly readOnly?: boolean | undefined;
}

/** Records which PersistentVolumeClaim backs the anonymous volume of one replica at one mount target. */
export interface AnonymousVolume {
  readonly volumesId: string;
  /** The replica's number, or `node` if the record applies to all replicas of a global service. */
  readonly slot: string;
  readonly target: string;
  readonly claim: string;
  /** True if the claim belongs to a named volume that an earlier spec of the service mounted at the same path. */
  readonly isNamed?: boolean | undefined;
}

/**
 * The overall state of a StackService:
 * - `Waiting`: the service is waiting for its dependencies.
 * - `Starting`: not all replicas of the current task are running.
 * - `Running`: all replicas are running, but not all are healthy yet.
 * - `Unhealthy`: a replica has failed its health check.
 * - `Ready`: all replicas are running, and are healthy or have no health check.
 * - `Stopped`: `spec.stopped` is set. The pods may still be terminating.
 * - `Completed`: all replicas have exited with code 0.
 * - `Failed`: the service will not run until something is changed, because a replica or a dependency has failed
 *   permanently, or the cluster rejects the workload.
 */
export type Phase = 'Waiting' | 'Starting' | 'Running' | 'Unhealthy' | 'Ready' | 'Stopped' | 'Completed' | 'Failed';

export interface ReplicaCounts {
  readonly desired: number;
  /** The number of running replicas, including those that still run an earlier version of `spec.task`. */
  readonly running: number;
  /** The number of replicas of the current task that are running and healthy. */
  readonly ready: number;
  readonly completed: number;
}

export interface UpdateStatus {
  readonly state: 'updating' | 'paused' | 'completed' | 'rollback_started' | 'rollback_paused' | 'rollback_completed';
  readonly message: string;
  readonly startedAt: string;
  readonly completedAt?: string | undefined;
}
