/**
 * The part of CRI v1's RuntimeService that the kubelet needs. Field names are the wire's, so that a gRPC client of
 * containerd has to map only enums and 64-bit numbers. Enum values are their names, and nanoseconds are `bigint`.
 *
 * Contract (tested by `runtimeCompliance`): stop and remove are idempotent; remove stops first; a container is EXITED
 * only when all its processes have exited and its log is complete.
 */

export interface KeyValue {
  readonly key: string;
  readonly value: string;
}

export interface PodSandboxMetadata {
  readonly name: string;
  readonly uid: string;
  readonly namespace: string;
  /** Incremented each time the pod's sandbox is recreated. */
  readonly attempt: number;
}

export type NamespaceMode = 'POD' | 'CONTAINER' | 'NODE' | 'TARGET';

export interface NamespaceOption {
  /** `POD` or `NODE`. */
  readonly network?: NamespaceMode;
  /** The PID namespace. `TARGET` means that of the container `target_id`. Default: the container's own. */
  readonly pid?: NamespaceMode;
  /** `POD` or `NODE`. */
  readonly ipc?: NamespaceMode;
  readonly target_id?: string;
  /** The pod's own user namespace. Only for a runtime whose `userNamespaceProblem` finds none. Default: the node's. */
  readonly userns_options?: UserNamespaceOption;
}

export interface IDMapping {
  readonly container_id: number;
  readonly host_id: number;
  readonly length: number;
}

/** CRI's `UserNamespace` with the mode `POD`. All of a container's mounts get these mappings too. */
export interface UserNamespaceOption {
  readonly uids: readonly IDMapping[];
  readonly gids: readonly IDMapping[];
}

/** The paths by which a runtime with `ownUser` decides whether a container keeps the user's ids. */
export interface UserFiles {
  /** The hostPaths of the whole pod. */
  readonly host_paths: readonly string[];
  /** The container's emptyDirs and provisioned volumes. The runtime may change the owners of their files. */
  readonly volumes: readonly string[];
  /** Those of `volumes` whose owners must not change while they have files or another container uses them. Default: none. */
  readonly protected_volumes?: readonly string[] | undefined;
  /** True if the pod asks for it for all its containers. */
  readonly is_requested: boolean;
  readonly fs_group?: number | undefined;
}

export interface SecurityProfile {
  readonly profile_type: 'RuntimeDefault' | 'Unconfined' | 'Localhost';
  /** For `Localhost`: the profile's file below the node's directory of profiles (seccomp), or its name (AppArmor). */
  readonly localhost_ref: string;
}

/** A container port. `host_port` is 0 if it is not exposed on the node. */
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
  /** Default: the runtime's own. */
  readonly dns_config?: DNSConfig;
  readonly port_mappings: readonly PortMapping[];
  /**
   * Not in CRI: true if the pod starts with several containers. Otherwise a runtime may skip what containers would
   * share.
   */
  readonly has_several_containers?: boolean;
  /** Not in CRI: true if a container may keep the user's ids although it starts as root, and then needs its rights over the network. */
  readonly may_keep_ids?: boolean;
  readonly labels: Readonly<Record<string, string>>;
  readonly annotations: Readonly<Record<string, string>>;
  readonly linux?: {
    readonly security_context?: {
      readonly namespace_options?: NamespaceOption;
      /** The sandbox may hold privileged containers. */
      readonly privileged?: boolean;
    };
    readonly sysctls?: Readonly<Record<string, string>>;
    /** The limits of all containers together. */
    readonly resources?: LinuxContainerResources;
  };
}

/**
 * Not in CRI: a sandbox has this annotation, with the value `true`, if its containers share its memory limit. Otherwise that
 * limit is the sum of theirs, and grows with them.
 */
export const sharedLimitsAnnotation = 'flotilla.pod.shares-limits';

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
  /** Incremented with each restart of the container. */
  readonly attempt: number;
}

export interface Mount {
  readonly container_path: string;
  readonly host_path: string;
  readonly readonly: boolean;
  /** Mount propagation between host and container. Default: private. */
  readonly propagation?: MountPropagation;
  /**
   * Not in CRI: `host_path` is a resolved path within a volume, which a container may replace with a symlink at any
   * moment.
   */
  readonly is_sub_path?: boolean;
  /** Not in CRI: if the volume is empty, it first gets what the container's image has at `container_path`. */
  readonly fills_from_image?: boolean;
  /** Not in CRI: `host_path` is a device node that the container may open. The sandbox turns `devices` into such mounts. */
  readonly is_device?: boolean;
  /** Not in CRI: further flags of the mount. */
  readonly flags?: readonly ('noexec' | 'nosuid')[];
  /** Instead of `host_path`: an image that is present on the node, mounted read-only. */
  readonly image?: { readonly image: string };
  /** A directory of that image. Default: the whole image. */
  readonly image_sub_path?: string;
}

/** A device node of the machine that a container may open. */
export interface Device {
  readonly container_path: string;
  /** A directory stands for all device nodes below it. */
  readonly host_path: string;
  /** Some of the letters `r` (read), `w` (write) and `m` (create the node). */
  readonly permissions: string;
}

export type MountPropagation = 'PROPAGATION_PRIVATE' | 'PROPAGATION_HOST_TO_CONTAINER' | 'PROPAGATION_BIDIRECTIONAL';

/** 0 or absent: no limit. */
export interface LinuxContainerResources {
  readonly memory_limit_in_bytes?: number;
  /** CFS quota: microseconds of CPU time per period. */
  readonly cpu_quota?: number;
  readonly cpu_period?: number;
  /** Relative weight under CPU contention. */
  readonly cpu_shares?: number;
  /** From -1000 to 1000; the OOM killer picks the highest first. Set at the start, if permitted. */
  readonly oom_score_adj?: number;
}

export interface ContainerConfig {
  readonly metadata: ContainerMetadata;
  /** `image` is the resolved image; `user_specified_image` is the reference in the pod spec. */
  readonly image: { readonly image: string; readonly user_specified_image?: string };
  readonly command: readonly string[];
  readonly args: readonly string[];
  readonly working_dir: string;
  readonly envs: readonly KeyValue[];
  readonly mounts: readonly Mount[];
  readonly devices?: readonly Device[];
  /** Names such as `vendor.com/gpu=0`. Only for a runtime with `injectsCdiDevices`. */
  readonly CDI_devices?: readonly { readonly name: string }[];
  readonly labels: Readonly<Record<string, string>>;
  readonly annotations: Readonly<Record<string, string>>;
  /**
   * Not in CRI, and honored only by the sandbox runtime: a directory of the caller's that holds the container's writable layer. A later
   * container of the same image continues with its files. Default: the layer is removed with the container.
   */
  readonly kept_layer?: string;
  /** Not in CRI. Default: the container does not keep the user's ids. */
  readonly user_files?: UserFiles;
  /** Relative to the sandbox's `log_directory`. */
  readonly log_path: string;
  /** Keeps stdin open for attach. Default: false. */
  readonly stdin?: boolean;
  /** Closes stdin when the first attached client disconnects. */
  readonly stdin_once?: boolean;
  /**
   * Not in CRI: once the container runs, its program waits for a newline on stdin, or for Ctrl-D on a terminal, which it does not get.
   * So a client can attach before the first output. The process runtime ignores it, and containerd needs `/bin/sh` in the image.
   */
  readonly start_gate?: boolean;
  /** Allocates a terminal. All output then goes to `stdout`. */
  readonly tty?: boolean;
  readonly linux?: {
    readonly security_context?: {
      /** Default: the image's user, even if `run_as_group` is set. */
      readonly run_as_user?: { readonly value: number };
      /** Instead of `run_as_user`: `USER[:GROUP]`, looked up in the image. */
      readonly run_as_username?: string;
      readonly run_as_group?: { readonly value: number };
      /** Supplementary groups. */
      readonly supplemental_groups?: readonly number[];
      /** Grants all capabilities that the runtime can give, and all devices. */
      readonly privileged?: boolean;
      /** Capabilities to add to and drop from the runtime's default set, e.g. `NET_ADMIN` or `ALL`. */
      readonly capabilities?: {
        readonly add_capabilities: readonly string[];
        readonly drop_capabilities: readonly string[];
      };
      /** Only volumes can be written to. */
      readonly readonly_rootfs?: boolean;
      /** Sets `no_new_privs`, which prevents privilege escalation. Default: depends on the runtime. */
      readonly no_new_privs?: boolean;
      /** Default: `Unconfined`. */
      readonly seccomp?: SecurityProfile;
      readonly apparmor?: SecurityProfile;
      /** Leaves `/proc` unmasked and writable. */
      readonly unmasked_proc?: boolean;
      /** Default: those of the sandbox. */
      readonly namespace_options?: NamespaceOption;
    };
    readonly resources?: LinuxContainerResources;
  };
  /** The stop signal, e.g. `SIGQUIT`. Default: the image's, or else `SIGTERM`. */
  readonly stop_signal?: string;
  /** Not in CRI: the program is not PID 1, but runs below a process that reaps orphans. */
  readonly has_init?: boolean;
  /** Not in CRI: resource limits, also for the commands that are executed in the container. Default: the runtime's own. */
  readonly rlimits?: readonly Rlimit[];
  /** Not in CRI: the most processes and threads of the container. Default: only its pod has a limit. */
  readonly max_pids?: number;
  /** Not in CRI: takes the place of the sandbox's network namespace. */
  readonly network?: ContainerNetwork;
}

/** -1 means unlimited. */
export interface Rlimit {
  /** E.g. `RLIMIT_NOFILE`. */
  readonly type: string;
  /** The number of `type` in Linux. */
  readonly resource: number;
  readonly soft: number;
  readonly hard: number;
}

export type ContainerNetwork =
  /** A new network namespace, which has only a loopback interface. */
  | { readonly type: 'loopback' }
  /** The network namespace and the /etc/resolv.conf of a running container, whose sandbox has a network namespace of its own. */
  | { readonly type: 'container'; readonly container_id: string };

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
  /** Nanoseconds since the epoch; 0 until it exits. */
  readonly finished_at: bigint;
  readonly exit_code: number;
  /**
   * `Completed`, `Error`, `OOMKilled`, `StartError`, or `ContainerStatusUnknown` for a process that exited unobserved.
   */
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
   * `runtime_handler` is the RuntimeClass's handler; empty for the default.
   * @throws OperatingError `RUNTIME_HANDLER_UNKNOWN`
   */
  runPodSandbox(request: {
    readonly config: PodSandboxConfig;
    readonly runtime_handler?: string;
  }): Promise<{ readonly pod_sandbox_id: string }>;
  /** Kills all containers of the sandbox, without a grace period. */
  stopPodSandbox(request: { readonly pod_sandbox_id: string }): Promise<void>;
  /** Stops and removes the sandbox and its containers, and frees its IP. Logs are kept. */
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
   * Sends the stop signal, and kills the container after `timeout` seconds. A later call can shorten the timeout.
   * @throws OperatingError `CONTAINER_STOP_FAILED` if it survives SIGKILL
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
  /**
   * Updates the resource limits of a running container.
   * @throws OperatingError `CONTAINER_NOT_RUNNING`, `CONTAINER_NOT_FOUND`, `RUNTIME_FAILED`
   */
  updateContainerResources(request: {
    readonly container_id: string;
    readonly linux: LinuxContainerResources;
  }): Promise<void>;
  /**
   * Runs a command with the container's user, groups, working directory, environment and namespaces. `timeout` is in
   * seconds, 0 for none. Each stream may be cut after 64 KiB.
   * @throws OperatingError `CONTAINER_NOT_RUNNING`, `EXEC_FAILED`, `EXEC_TIMEOUT`
   */
  execSync(
    request: { readonly container_id: string; readonly cmd: readonly string[]; readonly timeout: number },
    options?: CallOptions,
  ): Promise<ExecSyncResponse>;
  /** Streams events from now on, until the signal is aborted. A slow consumer may miss some, so relist periodically. */
  getContainerEvents(options: { readonly signal: AbortSignal }): AsyncIterable<ContainerEventResponse>;
}
