/**
 * Defines the Docker container settings that a pod spec can't express. Anyone who can create a pod can set them, so no
 * option grants more privileges than the pod's Pod Security level allows.
 */
import { isIP } from 'node:net';
import { OperatingError, isRecord } from '@flotilla/base';
import type { Pod, PodTemplateSpec, StringMap } from '../object.ts';
import { createParser, dockerAnnotation, integerUpTo, isFlag, isText, listOf, objectOf } from './annotation.ts';
import type { HealthcheckRequest } from './healthcheck.ts';

/** Docker's names for the resource limits (ulimits), ordered by their `RLIMIT_*` numbers in Linux. */
export const ulimitNames: readonly string[] =
  'cpu fsize data stack core rss nproc nofile memlock as locks sigpending msgqueue nice rtprio rttime'.split(' ');

/** A placeholder address in a host entry, which resolves to the address of the machine that runs the container. */
export const hostGateway = 'host-gateway';

/** The soft and hard value of one resource limit. A value of -1 means unlimited. */
export interface Ulimit {
  /** The name of the limit, which must be one of `ulimitNames`. */
  readonly name: string;
  readonly soft: number;
  readonly hard: number;
}

/** The flags that can be added to a mount. Each flag only restricts what the container may do. */
export const mountFlagNames = ['noexec', 'nosuid'] as const;
export type MountFlag = (typeof mountFlagNames)[number];

export interface HostEntry {
  readonly name: string;
  /** An IP address, or `hostGateway`. */
  readonly address: string;
}

/** The maximum number of processes that Linux supports (PID_MAX_LIMIT). */
export const kernelMaxPids = 2 ** 22;

/**
 * Identifies a replica, the counterpart of a Docker container. Pods run it one after another, and its node keeps its
 * image, its files outside volumes and its log from one pod to the next.
 */
export interface DockerReplica {
  /** A DNS label that is unique in the namespace. It is also the default hostname. */
  readonly id: string;
  /** The replica lasts while this Service lists it in `DockerServiceOptions.replicas`. */
  readonly service: string;
  /** True if every node has a replica with this ID, as with a DaemonSet. Their hostnames then differ by node. */
  readonly isPerNode?: boolean | undefined;
  /** True if the pod only accesses the replica's files. It adds nothing to the log, and never replaces the replica. */
  readonly isVisitor?: boolean | undefined;
  /** True for a visitor that starts no container. It only creates the replica, which then keeps its image. */
  readonly createsOnly?: boolean | undefined;
}

/** The waiting reason of a pod with `createsOnly`, once its replica exists. */
export const replicaCreatedReason = 'ReplicaCreated';

export interface DockerMountOptions {
  readonly flags?: readonly MountFlag[] | undefined;
  /** Rejects a hostPath that does not exist, instead of creating it. */
  readonly mustExist?: boolean | undefined;
  /** Mounts a hostPath without the mounts below it. */
  readonly omitsSubmounts?: boolean | undefined;
  /** Replaces a memory-backed emptyDir with a new tmpfs at each start. The value is the mode of its root. */
  readonly tmpfsMode?: number | undefined;
  /** The owner of such a tmpfs, or of a file that is mounted from a Secret or ConfigMap. Default: root. */
  readonly owner?: { readonly uid: number; readonly gid: number } | undefined;
}

export interface DockerOptions {
  /** The replica that the first container runs. */
  readonly replica?: DockerReplica | undefined;
  /**
   * Marks a pod that starts no container. It serves the logs of its namespace's replicas on its node (see
   * `replicaLogParameter`), because a stopped replica has no pod through which its log could be requested.
   */
  readonly readsReplicaLogs?: boolean | undefined;
  /** The `USER[:GROUP]` for containers that set no `runAsUser`. Names are looked up in the image. */
  readonly user?: string | undefined;
  /**
   * Gives containers without probes the HEALTHCHECK of their image, with these settings. As in Docker, a probe whose
   * program can't be run then counts as failed.
   */
  readonly healthcheck?: Omit<HealthcheckRequest, 'test'> | undefined;
  /** The PersistentVolumeClaim and emptyDir volumes that get the image's files at their mount path if they are empty. */
  readonly filledVolumes?: readonly string[] | undefined;
  /**
   * The mount paths that exist only to back VOLUME directories of the image. A listed path that the image does not
   * declare is not mounted, and a VOLUME without a mount keeps the container from starting (see `missingImageVolumes`).
   */
  readonly imageVolumes?: readonly string[] | undefined;
  /** The PersistentVolumeClaims whose file owners the node must not convert for `keepIdAnnotation`. */
  readonly protectedClaims?: readonly string[] | undefined;
  /** Delays the first container's program until the `DockerCommand` `start`. The container must have `stdin`. */
  readonly startGate?: boolean | undefined;
  /** The `containerID` of the first container while it is to be paused. A restarted container has another ID, and runs. */
  readonly pausedContainer?: string | undefined;
  /** The grace period of a delete request that specifies none. With 0, the containers are killed without a stop signal. */
  readonly stopTimeoutSeconds?: number | undefined;
  /** True if a client has run the preStop hook before it deletes the pod, so that the node does not run it again. */
  readonly hasRunPreStop?: boolean | undefined;
  /** With `restartPolicy: Never`, how many times the first container is restarted, regardless of its exit code. */
  readonly maxRestarts?: number | undefined;
  /** The Docker networks on which DNS aliases are looked up, in order. */
  readonly searchedNetworks?: readonly string[] | undefined;
  /** Gives the first container no log. Its output reaches only the clients that are attached. */
  readonly keepsNoLog?: boolean | undefined;
  /** Runs the first container's command as a child of an init process, which reaps orphaned processes. */
  readonly init?: boolean | undefined;
  /**
   * The signal that stops the first container, as a name such as `SIGINT` or as a number. Default: the image's stop
   * signal.
   */
  readonly stopSignal?: string | undefined;
  /**
   * The ulimits of the pod's first container. If the node can't or may not grant a limit, it lowers the limit and
   * records an Event.
   */
  readonly ulimits?: readonly Ulimit[] | undefined;
  /** The maximum number of processes and threads in the first container. The node's per-pod limit also applies. */
  readonly maxPids?: number | undefined;
  /** The names of the image's environment variables that the first container does not inherit. */
  readonly unsetVariables?: readonly string[] | undefined;
  /** The options of the first container's mounts, by mount path. */
  readonly mounts?: Readonly<Record<string, DockerMountOptions>> | undefined;
  /**
   * The devices that the pod's first container is allowed to open. Each device is a hostPath volume, and is listed here
   * by its mount path.
   */
  readonly devices?: readonly string[] | undefined;
  /**
   * Lets the node set any namespaced sysctl in the pod's spec, not only the safe ones. The Pod Security level
   * `baseline` still admits only safe sysctls.
   */
  readonly anySysctl?: boolean | undefined;
  /**
   * The pod's hostname, for a name that `spec.hostname` does not allow because it is not a DNS label, such as
   * `mail.example.com`.
   */
  readonly hostname?: string | undefined;
  /** The pod's domain name. `HOSTNAME.DOMAIN` becomes the first name of the pod's address in /etc/hosts. */
  readonly domainName?: string | undefined;
  /** Additional names for the pod's own address in /etc/hosts. */
  readonly ownNames?: readonly string[] | undefined;
  /** Additional /etc/hosts entries that cannot be expressed in `spec.hostAliases`. */
  readonly hosts?: readonly HostEntry[] | undefined;
  /**
   * The name of a Service in the pod's namespace. The node copies the entries in that Service's
   * `DockerServiceOptions.hosts` to the pod's /etc/hosts, and keeps them up to date.
   */
  readonly hostsFrom?: string | undefined;
  /**
   * Replaces the pod's network for its containers. With `loopback`, each container has only a loopback interface. With
   * a map of labels, the containers share the network and the name resolution of another running pod that has these
   * labels, in the same namespace and on the same node. They wait until such a pod exists. A pod with `hostNetwork` or
   * `hostUsers: false` is never chosen.
   */
  readonly network?: 'loopback' | StringMap | undefined;
}

/** Returns true if the name is valid in /etc/hosts. */
export function isHostsName(name: unknown): boolean {
  return typeof name === 'string' && /^[-\w.*]{1,253}$/.test(name);
}

/** Returns true if the kernel accepts the name as a hostname and the name is also valid in /etc/hosts. */
export function isKernelHostname(name: unknown): boolean {
  return typeof name === 'string' && /^\w[-\w.]{0,63}$/.test(name);
}

export function isUlimit(value: unknown): boolean {
  if (!isRecord(value) || !ulimitNames.some((name) => name === value['name'])) return false;
  const [soft = NaN, hard = NaN] = [value['soft'], value['hard']].map((amount) =>
    amount === -1 ? Infinity : Number.isInteger(amount) ? Number(amount) : NaN,
  );
  return soft >= 0 && soft <= hard;
}

function isHostEntry(value: unknown): boolean {
  const { name, address } = isRecord(value) ? value : {};
  return isHostsName(name) && typeof address === 'string' && (address === hostGateway || isIP(address) !== 0);
}

const isMountFlagList = listOf((flag) => mountFlagNames.some((name) => name === flag), mountFlagNames.length);

const isCount = integerUpTo(2 ** 31 - 1);
const isDnsLabel = (value: unknown): boolean => typeof value === 'string' && /^[a-z0-9][-a-z0-9]{0,62}$/.test(value);

const isMountOptions = objectOf<DockerMountOptions>({
  flags: isMountFlagList,
  mustExist: isFlag,
  omitsSubmounts: isFlag,
  tmpfsMode: integerUpTo(0o7777),
  owner: objectOf({ uid: isCount, gid: isCount }, 'uid', 'gid'),
});

const parse = createParser<DockerOptions>({
  replica: objectOf<DockerReplica>(
    { id: isDnsLabel, service: isDnsLabel, isPerNode: isFlag, isVisitor: isFlag, createsOnly: isFlag },
    'id',
    'service',
  ),
  readsReplicaLogs: isFlag,
  user: isText,
  healthcheck: objectOf<NonNullable<DockerOptions['healthcheck']>>({
    intervalSeconds: isCount,
    timeoutSeconds: isCount,
    retries: isCount,
    startPeriodSeconds: isCount,
    startIntervalSeconds: isCount,
    restarts: isFlag,
  }),
  filledVolumes: listOf(isText),
  imageVolumes: listOf(isText),
  protectedClaims: listOf(isText),
  startGate: isFlag,
  pausedContainer: isText,
  stopTimeoutSeconds: isCount,
  hasRunPreStop: isFlag,
  maxRestarts: isCount,
  searchedNetworks: listOf(isDnsLabel),
  keepsNoLog: isFlag,
  init: isFlag,
  stopSignal: (value) => typeof value === 'string' && /^[A-Z0-9+]{1,12}$/.test(value),
  ulimits: listOf(isUlimit, ulimitNames.length),
  maxPids: (value) => Number.isInteger(value) && Number(value) >= 1 && Number(value) <= kernelMaxPids,
  unsetVariables: listOf(isText),
  mounts: (value) => isRecord(value) && Object.values(value).every(isMountOptions),
  devices: listOf(isText, 256),
  anySysctl: isFlag,
  hostname: isKernelHostname,
  domainName: isHostsName,
  ownNames: listOf(isHostsName, 1000),
  hosts: listOf(isHostEntry, 1000),
  hostsFrom: isText,
  network: (value) =>
    value === 'loopback' || (isRecord(value) && Object.keys(value).length > 0 && Object.values(value).every(isText)),
});

/** Returns the annotations that give a pod these options. */
export function encodeDockerOptions(options: DockerOptions): StringMap {
  return { [dockerAnnotation]: JSON.stringify(options) };
}

/** Returns the options of a pod or template, or none if they are invalid. The kubelet starts no container of such a pod. */
export function dockerOptionsOf({ metadata }: Pick<PodTemplateSpec, 'metadata'>): DockerOptions {
  const options = parse(metadata?.annotations);
  return typeof options === 'string' ? {} : options;
}

export function hasValidDockerOptions({ metadata }: Pod): boolean {
  return typeof parse(metadata.annotations) !== 'string';
}

/**
 * Returns the Docker options in a pod's annotation.
 * @throws OperatingError `CONTAINER_CONFIG` if the annotation is invalid
 */
export function readDockerOptions(pod: Pod): DockerOptions {
  const options = parse(pod.metadata.annotations);
  if (typeof options === 'string') throw new OperatingError('CONTAINER_CONFIG', options);
  return options;
}

/**
 * Shortens a hexadecimal hash to the form of a short Docker container ID. As in Docker, it never consists of digits alone,
 * because glibc takes such a hostname for a malformed address and does not look it up.
 */
export function toShortContainerId(hash: string): string {
  return hash.slice(0, 12).replace(/^\d(?=\d*$)/, 'a');
}
