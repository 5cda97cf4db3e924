/**
 * This package defines the container runtime interface (CRI): its services, the container log format, and streaming for
 * exec, attach and port forwarding.
 */
export {
  type AuthConfig,
  type FilesystemUsage,
  hostImage,
  type Image,
  type ImageServers,
  type ImageService,
  type PullImageRequest,
  type SharedSource,
} from './cri-images.ts';
export type { ContainerStats, StatsService } from './cri-stats.ts';
export {
  type CallOptions,
  type Container,
  type ContainerConfig,
  type ContainerEventResponse,
  type ContainerEventType,
  type ContainerFilter,
  type ContainerNetwork,
  type ContainerState,
  type ContainerStatus,
  type DNSConfig,
  type ExecSyncResponse,
  type IDMapping,
  type KeyValue,
  type LinuxContainerResources,
  type NamespaceOption,
  type PodSandbox,
  type PodSandboxConfig,
  type PodSandboxFilter,
  type PodSandboxMetadata,
  type PodSandboxState,
  type PodSandboxStatus,
  type PortMapping,
  type Rlimit,
  type RuntimeService,
  type SecurityProfile,
  type UserFiles,
  type UserNamespaceOption,
  sharedLimitsAnnotation,
} from './cri.ts';
export { type LogStream, parseEntry } from './logs/cri-log.ts';
export { type LogRequest, readLog } from './logs/read-log.ts';
export {
  closedLogFiles,
  closedLogPath,
  defaultLogLimits,
  type LogLimits,
  removeLog,
  watchDirectory,
} from './logs/log-files.ts';
export {
  type FileOwners,
  type NodeRuntime,
  type RuntimeNotice,
  groupsPolicyField,
  recursiveReadOnlyField,
} from './node-runtime.ts';
export type { ConnectedProgram, StreamingService, TerminalSize } from './streaming.ts';
export { sysctlNamespaceOf } from './sysctls.ts';
export type { Device, Mount, MountPropagation } from './cri-mounts.ts';
