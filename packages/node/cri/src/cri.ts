/**
 * Declares the part of CRI v1's RuntimeService that the kubelet needs. Fields have the same names as in the protocol,
 * so a gRPC client of containerd has to convert only enums and 64-bit numbers. Enum values are represented by their
 * names, and nanoseconds are `bigint`.
 *
 * Every implementation keeps this contract, which `runtimeCompliance` tests: stop and remove calls are idempotent; a
 * remove call stops the container or sandbox first; a container is EXITED only when all its processes have exited and
 * its log is complete.
 */
import type { Device, Mount } from './cri-mounts.ts';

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
  /** The network namespace to use: `POD` or `NODE`. */
  readonly network?: NamespaceMode;
  /**
   * The PID namespace to use. `TARGET` means the PID namespace of the container `target_id`. Default: a new one for the
   * container.
   */
  readonly pid?: NamespaceMode;
  /** The IPC namespace to use: `POD` or `NODE`. */
  readonly ipc?: NamespaceMode;
  readonly target_id?: string;
  /**
   * The ID mappings of a separate user namespace for the pod. Allowed only if the runtime's `userNamespaceProblem`
   * returns undefined. Default: the pod uses the node's user namespace.
   */
  readonly userns_options?: UserNamespaceOption;
}

export interface IDMapping {
  readonly container_id: number;
  readonly host_id: number;
  readonly length: number;
}

/**
 * The ID mappings of a pod's user namespace (CRI's `UserNamespace` with the mode `POD`). They also apply to all mounts
 * of the pod's containers.
 */
export interface UserNamespaceOption {
  readonly uids: readonly IDMapping[];
  readonly gids: readonly IDMapping[];
}

/**
 * The input from which a rootless runtime (one with `ownUser`) decides whether a container runs in keep-id mode. In
 * that mode, the host user's uid and gid map to the same numbers inside the container.
 */
export interface UserFiles {
  /** The paths of the hostPath volumes of all containers of the pod. */
  readonly host_paths: readonly string[];
  /**
   * The paths of the container's emptyDir and provisioned volumes. The runtime may change the owners of the files in
   * them.
   */
  readonly volumes: readonly string[];
  /**
   * The subset of `volumes` whose file owners must not be changed while the volume contains files or another container
   * uses it. Default: none.
   */
  readonly protected_volumes?: readonly string[] | undefined;
  /**
   * True if the pod explicitly requests keep-id mode (the host user's uid and gid are the same inside the container)
   * for all its containers.
   */
  readonly is_requested: boolean;
  readonly fs_group?: number | undefined;
}

export interface SecurityProfile {
  readonly profile_type: 'RuntimeDefault' | 'Unconfined' | 'Localhost';
  /**
   * Names the profile if `profile_type` is `Localhost`. For seccomp, this is a path relative to the node's profile
   * directory. For AppArmor, it is the profile's name.
   */
  readonly localhost_ref: string;
}

/** A container port and its mapping to a port of the node. `host_port` is 0 if the port is not exposed on the node. */
export interface PortMapping {
  readonly protocol: 'TCP' | 'UDP' | 'SCTP';
  readonly container_port: number;
  readonly host_port: number;
  readonly host_ip: string;
}

/** The DNS settings that are written to a pod's /etc/resolv.conf. */
export interface DNSConfig {
  readonly servers: readonly string[];
  readonly searches: readonly string[];
  readonly options: readonly string[];
}

export interface PodSandboxConfig {
  readonly metadata: PodSandboxMetadata;
  readonly hostname: string;
  /**
   * The directory for the logs of all containers of the pod. Each container's `log_path` is relative to this directory.
   */
  readonly log_directory: string;
  /** The pod's DNS settings. Default: the runtime's DNS settings. */
  readonly dns_config?: DNSConfig;
  readonly port_mappings: readonly PortMapping[];
  /**
   * True if the pod starts with more than one container. If it does not, a runtime may skip setting up the resources
   * that containers would share. This is our addition to CRI.
   */
  readonly has_several_containers?: boolean;
  /**
   * True if a container that starts as root may run in keep-id mode (the host user's uid and gid are the same inside
   * the container). The pod's network namespace must then belong to the keep-id user namespace, so that the container's
   * network capabilities are effective. This is our addition to CRI.
   */
  readonly may_keep_ids?: boolean;
  readonly labels: Readonly<Record<string, string>>;
  readonly annotations: Readonly<Record<string, string>>;
  readonly linux?: {
    readonly security_context?: {
      readonly namespace_options?: NamespaceOption;
      /** True if the sandbox may contain privileged containers. */
      readonly privileged?: boolean;
    };
    readonly sysctls?: Readonly<Record<string, string>>;
    /** The pod-level resource limits, which apply to all containers together. */
    readonly resources?: LinuxContainerResources;
  };
}

/**
 * An annotation that a sandbox has, with the value `true`, if its pod has pod-level resources. Without the annotation,
 * the sandbox's memory limit follows the sum over its containers. This is our addition to CRI.
 */
export const sharedLimitsAnnotation = 'flotilla.pod.shares-limits';

export type PodSandboxState = 'SANDBOX_READY' | 'SANDBOX_NOTREADY';

export interface PodSandbox {
  readonly id: string;
  readonly metadata: PodSandboxMetadata;
  readonly state: PodSandboxState;
  /** The creation time, in nanoseconds since the epoch. */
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

/** The CPU and memory settings of a container. A limit that is 0 or absent means unlimited. */
export interface LinuxContainerResources {
  readonly memory_limit_in_bytes?: number;
  /** CFS quota: microseconds of CPU time per period. */
  readonly cpu_quota?: number;
  readonly cpu_period?: number;
  /** Relative weight under CPU contention. */
  readonly cpu_shares?: number;
  /**
   * The OOM score adjustment, from -1000 to 1000. The OOM killer picks processes with higher values first. The runtime
   * sets it when the container starts, if it has the permission.
   */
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
  /**
   * The CDI devices to inject, with names such as `vendor.com/gpu=0`. Used only if the runtime has `injectsCdiDevices`.
   */
  readonly CDI_devices?: readonly { readonly name: string }[];
  readonly labels: Readonly<Record<string, string>>;
  readonly annotations: Readonly<Record<string, string>>;
  /**
   * A directory, owned by the caller, that stores the container's writable layer, so that a later container of the same
   * image can reuse the files. Default: the layer is removed with the container. This is our addition to CRI, and only
   * the sandbox runtime supports it.
   */
  readonly kept_layer?: string;
  /**
   * The paths from which the runtime decides whether to use keep-id mode (the host user's uid and gid are the same
   * inside the container). Default: the mode is not used. This is our addition to CRI.
   */
  readonly user_files?: UserFiles;
  /** The path of the container's log file, relative to the sandbox's `log_directory`. If empty, there is no log. */
  readonly log_path: string;
  /** Keeps stdin open for attach. Default: false. */
  readonly stdin?: boolean;
  /** Closes stdin when the first attached client disconnects. */
  readonly stdin_once?: boolean;
  /**
   * If true, the started container delays its program until a newline arrives on stdin (or Ctrl-D on a terminal), so
   * that a client can attach before the first output. The program does not receive that character. The process runtime
   * ignores this field, and containerd needs `/bin/sh` in the image for it. This is our addition to CRI.
   */
  readonly start_gate?: boolean;
  /** Allocates a terminal. All output then goes to `stdout`. */
  readonly tty?: boolean;
  readonly linux?: {
    readonly security_context?: {
      /** The uid to run as. Default: the image's user, even if `run_as_group` is set. */
      readonly run_as_user?: { readonly value: number };
      /**
       * The user to run as, in the form `USER[:GROUP]`, which is looked up in the image. An alternative to
       * `run_as_user`.
       */
      readonly run_as_username?: string;
      readonly run_as_group?: { readonly value: number };
      /** Supplementary groups. */
      readonly supplemental_groups?: readonly number[];
      /** With `Strict`, the user's groups in the image's /etc/group are not added. */
      readonly supplemental_groups_policy?: 'Strict';
      /** Grants all capabilities that the runtime can give, and all devices. */
      readonly privileged?: boolean;
      /** Capabilities to add to and drop from the runtime's default set, e.g. `NET_ADMIN` or `ALL`. */
      readonly capabilities?: {
        readonly add_capabilities: readonly string[];
        readonly drop_capabilities: readonly string[];
      };
      /** If true, the root filesystem is read-only, so the container can write only to its volumes. */
      readonly readonly_rootfs?: boolean;
      /** Sets `no_new_privs`, which prevents privilege escalation. Default: depends on the runtime. */
      readonly no_new_privs?: boolean;
      /** The container's seccomp profile. Default: `Unconfined`. */
      readonly seccomp?: SecurityProfile;
      readonly apparmor?: SecurityProfile;
      /** If true, no paths under `/proc` are masked or made read-only. */
      readonly unmasked_proc?: boolean;
      /** The Linux namespaces that the container uses. Default: the sandbox's namespace options. */
      readonly namespace_options?: NamespaceOption;
    };
    readonly resources?: LinuxContainerResources;
  };
  /** The stop signal, e.g. `SIGQUIT`. Default: the image's, or else `SIGTERM`. */
  readonly stop_signal?: string;
  /**
   * If true, PID 1 is an init process that reaps orphans, and the container's program runs as its child. This is our
   * addition to CRI.
   */
  readonly has_init?: boolean;
  /**
   * The rlimits of the container, which also apply to commands that are executed in it. Default: the rlimits of the
   * runtime's process. This is our addition to CRI.
   */
  readonly rlimits?: readonly Rlimit[];
  /**
   * The maximum number of processes and threads in the container. Default: only the pod's limit applies. This is our
   * addition to CRI.
   */
  readonly max_pids?: number;
  /** The names of the image's environment variables that the container does not inherit. This is our addition to CRI. */
  readonly unset_envs?: readonly string[];
  /** A network namespace that the container uses instead of the sandbox's. This is our addition to CRI. */
  readonly network?: ContainerNetwork;
}

/** A process resource limit, as for setrlimit(2). A soft or hard limit of -1 means unlimited. */
export interface Rlimit {
  /** The name of the limit, e.g. `RLIMIT_NOFILE`. */
  readonly type: string;
  /** The numeric value of the constant `type` on Linux. */
  readonly resource: number;
  readonly soft: number;
  readonly hard: number;
}

export type ContainerNetwork =
  /** A new network namespace, which has only a loopback interface. */
  | { readonly type: 'loopback' }
  /**
   * Shares the network namespace and /etc/resolv.conf of another running container. That container's sandbox must have
   * its own network namespace.
   */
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
  /** The start time in nanoseconds since the epoch, or 0 if the container has not started. */
  readonly started_at: bigint;
  /** The exit time in nanoseconds since the epoch, or 0 if the container has not exited. */
  readonly finished_at: bigint;
  readonly exit_code: number;
  /**
   * Why the container exited: `Completed`, `Error`, `OOMKilled` or `StartError`. It is `ContainerStatusUnknown` if the
   * runtime did not observe the exit.
   */
  readonly reason: string;
  readonly message: string;
  /** The absolute path of the container's log file. */
  readonly log_path: string;
  /** The IDs with which the container's first process starts. Absent if the runtime does not report them. */
  readonly user?: {
    readonly linux: { readonly uid: number; readonly gid: number; readonly supplemental_groups: readonly number[] };
  };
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
  /** Aborting this signal only stops the caller's wait. The requested operation continues in the runtime. */
  readonly signal?: AbortSignal;
}

export interface RuntimeService {
  version(): Promise<VersionResponse>;
  status(): Promise<{ readonly status: { readonly conditions: readonly RuntimeCondition[] } }>;

  /**
   * Creates and starts a pod sandbox. `runtime_handler` is the handler of the pod's RuntimeClass, or empty for the
   * default handler.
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
  /**
   * Returns the status of a pod sandbox.
   * @throws OperatingError `SANDBOX_NOT_FOUND`
   */
  podSandboxStatus(request: { readonly pod_sandbox_id: string }): Promise<{ readonly status: PodSandboxStatus }>;
  listPodSandbox(request: { readonly filter?: PodSandboxFilter }): Promise<{ readonly items: readonly PodSandbox[] }>;

  /**
   * Creates a container in a pod sandbox, without starting it.
   * @throws OperatingError `SANDBOX_NOT_FOUND`, `SANDBOX_NOT_READY`, `INVALID_CONTAINER`
   */
  createContainer(request: {
    readonly pod_sandbox_id: string;
    readonly config: ContainerConfig;
    /** The config that was passed to `runPodSandbox` for this sandbox. */
    readonly sandbox_config: PodSandboxConfig;
  }): Promise<{ readonly container_id: string }>;
  /**
   * Starts a created container.
   * @throws OperatingError `CONTAINER_NOT_FOUND`, `CONTAINER_START_FAILED` (the container is then EXITED with code 128)
   */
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
  /**
   * Returns the status of a container.
   * @throws OperatingError `CONTAINER_NOT_FOUND`
   */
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
   * Sets the limits and the CPU weight that a sandbox's containers share. A limit that is not given stays as it is.
   * @throws OperatingError `SANDBOX_NOT_FOUND`
   */
  updatePodSandboxResources(request: {
    readonly pod_sandbox_id: string;
    readonly resources: LinuxContainerResources;
  }): Promise<void>;
  /**
   * Runs a command with the container's user, groups, working directory, environment and namespaces. `timeout` is in
   * seconds, and 0 means no timeout. Stdout and stderr may each be truncated after 64 KiB.
   * @throws OperatingError `CONTAINER_NOT_RUNNING`, `EXEC_FAILED`, `EXEC_TIMEOUT`
   */
  execSync(
    request: { readonly container_id: string; readonly cmd: readonly string[]; readonly timeout: number },
    options?: CallOptions,
  ): Promise<ExecSyncResponse>;
  /**
   * Streams container events from now until the signal is aborted. A slow consumer may miss events, so callers should
   * also relist containers periodically.
   */
  getContainerEvents(options: { readonly signal: AbortSignal }): AsyncIterable<ContainerEventResponse>;
}
