/**
 * The runtime seam: the part of CRI v1's RuntimeService that the kubelet needs, with the standard's own names. Field names are
 * the wire's, so that a gRPC client of containerd needs no mapping but enums and 64-bit numbers. Enum values are their names,
 * nanoseconds are `bigint`.
 *
 * Contract (held by `runtimeCompliance`): stop and remove succeed when there is nothing left to do; removing ends first; a
 * container is EXITED only when none of its processes runs any more and its log is complete.
 */

export interface KeyValue {
  readonly key: string;
  readonly value: string;
}

export interface PodSandboxMetadata {
  readonly name: string;
  readonly uid: string;
  readonly namespace: string;
  /** Rises each time the sandbox of the same pod is made anew. */
  readonly attempt: number;
}

export type NamespaceMode = 'POD' | 'CONTAINER' | 'NODE' | 'TARGET';

export interface NamespaceOption {
  /** `POD` or `NODE`. */
  readonly network?: NamespaceMode;
  /** The processes that a container sees. `TARGET`: those of the container `target_id`. Default: its own. */
  readonly pid?: NamespaceMode;
  /** `POD` or `NODE`. */
  readonly ipc?: NamespaceMode;
  readonly target_id?: string;
}

export interface SecurityProfile {
  readonly profile_type: 'RuntimeDefault' | 'Unconfined' | 'Localhost';
  /** For `Localhost`: the profile's file below the node's directory of profiles (seccomp), or its name (AppArmor). */
  readonly localhost_ref: string;
}

/** A port that a container says it listens on; `host_port` 0 for one that the node does not pass on. */
export interface PortMapping {
  readonly protocol: 'TCP' | 'UDP' | 'SCTP';
  readonly container_port: number;
  readonly host_port: number;
  readonly host_ip: string;
}

/** For /etc/resolv.conf. */
export interface DNSConfig {
  readonly servers: readonly string[];
  readonly searches: readonly string[];
  readonly options: readonly string[];
}

export interface PodSandboxConfig {
  readonly metadata: PodSandboxMetadata;
  readonly hostname: string;
  /** Directory of the logs of all containers of the pod; `log_path` of a container is relative to it. */
  readonly log_directory: string;
  /** Absent: the runtime's own. */
  readonly dns_config?: DNSConfig;
  readonly port_mappings: readonly PortMapping[];
  /** Not in CRI: the pod begins with more than one container. Default: a runtime may leave out what containers would share. */
  readonly has_several_containers?: boolean;
  readonly labels: Readonly<Record<string, string>>;
  readonly annotations: Readonly<Record<string, string>>;
  readonly linux?: {
    readonly security_context?: {
      readonly namespace_options?: NamespaceOption;
      /** The sandbox may hold privileged containers. */
      readonly privileged?: boolean;
    };
    readonly sysctls?: Readonly<Record<string, string>>;
  };
}

export type PodSandboxState = 'SANDBOX_READY' | 'SANDBOX_NOTREADY';

export interface PodSandbox {
  readonly id: string;
  readonly metadata: PodSandboxMetadata;
  readonly state: PodSandboxState;
  /** Nanoseconds since the epoch. */
  readonly created_at: bigint;
  readonly labels: Readonly<Record<string, string>>;
  readonly annotations: Readonly<Record<string, string>>;
}

export interface PodSandboxStatus extends PodSandbox {
  readonly network: { readonly ip: string; readonly additional_ips: readonly { readonly ip: string }[] };
}

export interface PodSandboxFilter {
  readonly id?: string;
  readonly state?: PodSandboxState;
  readonly label_selector?: Readonly<Record<string, string>>;
}

export interface ContainerMetadata {
  readonly name: string;
  /** Rises with each restart within the pod. */
  readonly attempt: number;
}

export interface Mount {
  readonly container_path: string;
  readonly host_path: string;
  readonly readonly: boolean;
  /** Whether later mounts of the machine are seen in the container, and the other way round. Default: neither. */
  readonly propagation?: MountPropagation;
  /** Not in CRI: `host_path` has no links and lies within a volume, where a container may replace it by a link at any moment. */
  readonly is_sub_path?: boolean;
  /** In place of `host_path`: the files of an image that the node has, read-only. */
  readonly image?: { readonly image: string };
  /** A directory of that image. Default: the whole image. */
  readonly image_sub_path?: string;
}

export type MountPropagation = 'PROPAGATION_PRIVATE' | 'PROPAGATION_HOST_TO_CONTAINER' | 'PROPAGATION_BIDIRECTIONAL';

/** 0 or absent: no limit. */
export interface LinuxContainerResources {
  readonly memory_limit_in_bytes?: number;
  /** Microseconds of processor time in each period. */
  readonly cpu_quota?: number;
  readonly cpu_period?: number;
  /** Weight among those that want more processor time than there is. */
  readonly cpu_shares?: number;
  /** From -1000 to 1000: without memory, the kernel ends the highest first. It is set at the start, where that is permitted. */
  readonly oom_score_adj?: number;
}

export interface ContainerConfig {
  readonly metadata: ContainerMetadata;
  /** `image` is what the runtime makes the container from, `user_specified_image` what the pod calls it. */
  readonly image: { readonly image: string; readonly user_specified_image?: string };
  readonly command: readonly string[];
  readonly args: readonly string[];
  readonly working_dir: string;
  readonly envs: readonly KeyValue[];
  readonly mounts: readonly Mount[];
  readonly labels: Readonly<Record<string, string>>;
  readonly annotations: Readonly<Record<string, string>>;
  /** Relative to the sandbox's `log_directory`. */
  readonly log_path: string;
  /** Keeps its standard input open for those who attach. Default: it reads nothing. */
  readonly stdin?: boolean;
  /** The input ends when the first attached client leaves. */
  readonly stdin_once?: boolean;
  /** Runs on a terminal, which has one output: `stdout`. */
  readonly tty?: boolean;
  readonly linux?: {
    readonly security_context?: {
      /** Default: the user of the image, also beside `run_as_group`. */
      readonly run_as_user?: { readonly value: number };
      readonly run_as_group?: { readonly value: number };
      /** Additional groups. */
      readonly supplemental_groups?: readonly number[];
      /** All rights that the runtime can give, and all devices. */
      readonly privileged?: boolean;
      /** Added to the runtime's own set, and taken from it: `NET_ADMIN`, or `ALL`. */
      readonly capabilities?: {
        readonly add_capabilities: readonly string[];
        readonly drop_capabilities: readonly string[];
      };
      /** Only volumes can be written to. */
      readonly readonly_rootfs?: boolean;
      /** No program gives its processes more rights than their parent has. Default: as the runtime does by itself. */
      readonly no_new_privs?: boolean;
      /** Default: `Unconfined`. */
      readonly seccomp?: SecurityProfile;
      readonly apparmor?: SecurityProfile;
      /** `/proc` is whole, and can be written to. */
      readonly unmasked_proc?: boolean;
      /** Default: those of the sandbox. */
      readonly namespace_options?: NamespaceOption;
    };
    readonly resources?: LinuxContainerResources;
  };
  /** The signal that asks the container to end, e.g. `SIGQUIT`. Default: `SIGTERM`. */
  readonly stop_signal?: string;
}

export type ContainerState = 'CONTAINER_CREATED' | 'CONTAINER_RUNNING' | 'CONTAINER_EXITED' | 'CONTAINER_UNKNOWN';

export interface Container {
  readonly id: string;
  readonly pod_sandbox_id: string;
  readonly metadata: ContainerMetadata;
  readonly image: { readonly image: string };
  readonly image_ref: string;
  readonly state: ContainerState;
  readonly created_at: bigint;
  readonly labels: Readonly<Record<string, string>>;
  readonly annotations: Readonly<Record<string, string>>;
}

export interface ContainerStatus extends Container {
  /** Nanoseconds since the epoch; 0 before the start. */
  readonly started_at: bigint;
  /** Nanoseconds since the epoch; 0 before the end. */
  readonly finished_at: bigint;
  readonly exit_code: number;
  /** `Completed`, `Error`, `OOMKilled`, `StartError`, or `ContainerStatusUnknown` for a process that ended while nobody watched. */
  readonly reason: string;
  readonly message: string;
  /** Absolute. */
  readonly log_path: string;
}

export interface ContainerFilter {
  readonly id?: string;
  readonly state?: ContainerState;
  readonly pod_sandbox_id?: string;
  readonly label_selector?: Readonly<Record<string, string>>;
}

export type ContainerEventType =
  | 'CONTAINER_CREATED_EVENT'
  | 'CONTAINER_STARTED_EVENT'
  | 'CONTAINER_STOPPED_EVENT'
  | 'CONTAINER_DELETED_EVENT';

export interface ContainerEventResponse {
  readonly container_id: string;
  readonly container_event_type: ContainerEventType;
  readonly created_at: bigint;
  readonly pod_sandbox_status: PodSandboxStatus;
}

export interface RuntimeCondition {
  readonly type: 'RuntimeReady' | 'NetworkReady';
  readonly status: boolean;
  readonly reason: string;
  readonly message: string;
}

export interface VersionResponse {
  readonly version: string;
  readonly runtime_name: string;
  readonly runtime_version: string;
  readonly runtime_api_version: string;
}

export interface ExecSyncResponse {
  readonly stdout: Uint8Array;
  readonly stderr: Uint8Array;
  readonly exit_code: number;
}

export interface CallOptions {
  /** Aborts the wait. The requested operation continues. */
  readonly signal?: AbortSignal;
}

export interface RuntimeService {
  version(): Promise<VersionResponse>;
  status(): Promise<{ readonly status: { readonly conditions: readonly RuntimeCondition[] } }>;

  /**
   * `runtime_handler` names one of several ways to run pods; empty for the usual one.
   * @throws OperatingError `RUNTIME_HANDLER_UNKNOWN`
   */
  runPodSandbox(request: {
    readonly config: PodSandboxConfig;
    readonly runtime_handler?: string;
  }): Promise<{ readonly pod_sandbox_id: string }>;
  /** Ends all containers of the sandbox at once. */
  stopPodSandbox(request: { readonly pod_sandbox_id: string }): Promise<void>;
  /** Stops the sandbox and forgets it, its containers and its address. Logs stay. */
  removePodSandbox(request: { readonly pod_sandbox_id: string }): Promise<void>;
  /** @throws OperatingError `SANDBOX_NOT_FOUND` */
  podSandboxStatus(request: { readonly pod_sandbox_id: string }): Promise<{ readonly status: PodSandboxStatus }>;
  listPodSandbox(request: { readonly filter?: PodSandboxFilter }): Promise<{ readonly items: readonly PodSandbox[] }>;

  /** @throws OperatingError `SANDBOX_NOT_FOUND`, `SANDBOX_NOT_READY`, `INVALID_CONTAINER` */
  createContainer(request: {
    readonly pod_sandbox_id: string;
    readonly config: ContainerConfig;
    /** The config with which the sandbox was run. */
    readonly sandbox_config: PodSandboxConfig;
  }): Promise<{ readonly container_id: string }>;
  /** @throws OperatingError `CONTAINER_NOT_FOUND`, `CONTAINER_START_FAILED` (the container is then EXITED with code 128) */
  startContainer(request: { readonly container_id: string }): Promise<void>;
  /**
   * Asks the container to end, and kills it after `timeout` seconds. A second call with a shorter timeout shortens the
   * first.
   * @throws OperatingError `CONTAINER_STOP_FAILED` when not even SIGKILL ends it
   */
  stopContainer(
    request: { readonly container_id: string; readonly timeout: number },
    options?: CallOptions,
  ): Promise<void>;
  removeContainer(request: { readonly container_id: string }): Promise<void>;
  listContainers(request: {
    readonly filter?: ContainerFilter;
  }): Promise<{ readonly containers: readonly Container[] }>;
  /** @throws OperatingError `CONTAINER_NOT_FOUND` */
  containerStatus(request: { readonly container_id: string }): Promise<{ readonly status: ContainerStatus }>;
  /** Gives a running container other limits. @throws OperatingError `CONTAINER_NOT_RUNNING`, `CONTAINER_NOT_FOUND`, `RUNTIME_FAILED` */
  updateContainerResources(request: {
    readonly container_id: string;
    readonly linux: LinuxContainerResources;
  }): Promise<void>;
  /**
   * Runs a command as the container's own: its user, groups, directory, environment and namespaces. `timeout` in seconds, 0 for none.
   * @throws OperatingError `CONTAINER_NOT_RUNNING`, `EXEC_FAILED`, `EXEC_TIMEOUT`
   */
  execSync(
    request: { readonly container_id: string; readonly cmd: readonly string[]; readonly timeout: number },
    options?: CallOptions,
  ): Promise<ExecSyncResponse>;
  /** Events from now on, until the signal. A consumer that falls far behind misses some: list again from time to time. */
  getContainerEvents(options: { readonly signal: AbortSignal }): AsyncIterable<ContainerEventResponse>;
}
