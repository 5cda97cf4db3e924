/** The node agent: pod workers, status, node lease; the process, sandbox and containerd runtimes. */
export { joinCluster } from './certificates/join-cluster.ts';
export { clientCertificate, keptCertificate, servingCertificate } from './certificates/node-certificate.ts';
export { keepRenewed } from './certificates/renewal.ts';
export { type Kubelet, type KubeletOptions, startKubelet } from './kubelet.ts';
export {
  defaultImageDirectory,
  openImageLibrary,
  type ImageLibrary,
  type ImageLibraryOptions,
} from './images/image-library.ts';
export { formatImageName, parseImageName } from './images/image-name.ts';
export { credentialsFor, ownCredentials, parseDockerConfig } from './images/registry-credentials.ts';
export { readRegistrySettings, type RegistrySettings } from './images/registry-settings.ts';
export { Pressure } from './eviction/pressure.ts';
export { evictionOrder } from './eviction/order.ts';
export { evictionSettings, type EvictionSettings } from './eviction/thresholds.ts';
export { type NetworkChoice, chooseNetwork } from './network/network-choice.ts';
export { allocatableOf, parseReserved } from './node/allocatable.ts';
export { defaultImageGcLimits, planRemoval } from './node/image-gc.ts';
export { imageGcLimits } from './node/image-gc-options.ts';
export { type ShutdownPeriod, shutdownPeriods } from './node/shutdown.ts';
export { kubeletOptions } from './options.ts';
export { removeTree } from './remove-tree.ts';
export { runtimeCompliance } from './runtime/compliance.ts';
export type { ComplianceOptions } from './runtime/compliance-bench.ts';
export type * from './runtime/cri.ts';
export type * from './runtime/cri-images.ts';
export type * from './runtime/cri-stats.ts';
export { ignoredFieldsOf, refusedFieldsOf } from './runtime/missing-fields.ts';
export type * from './runtime/node-runtime.ts';
export type { ContainerdRuntimeOptions } from './runtime/containerd/containerd-runtime.ts';
export { openContainerdRuntime } from './runtime/containerd/open-containerd.ts';
export type * from './runtime/streaming.ts';
export { type ProcessRuntimeOptions, openProcessRuntime } from './runtime/process/process-runtime.ts';
export { type Ipv6Place, type SandboxRuntimeOptions, openSandboxRuntime } from './runtime/sandbox/sandbox-runtime.ts';
export { type SandboxRefusal, remedyFor, trySandbox, tryWorld } from './runtime/sandbox/trial.ts';
export { type OwnWorld, type World, enterNetwork, joinWorld, nodeNetwork, openWorld } from './runtime/sandbox/world.ts';
export { endKeptWorld, findKeptWorld, keepWorld } from './runtime/sandbox/kept-world.ts';
export type { LeavingDatagram, TransparentDatagrams } from './runtime/sandbox/transparent-sockets.ts';
export { openWayOut } from './runtime/sandbox/way-out.ts';
export {
  type WorldNode,
  type WorldNodesOptions,
  openWorldNodes,
  serviceRangeRoutes,
} from './runtime/sandbox/world-nodes.ts';
export type { KubeletTls } from './server/kubelet-server.ts';
export { type SpdySession, spdySession } from './server/spdy/session.ts';

// The pure parts and the parts of the process runtime, for tests and for other node agents.
export { formatEntries, logTime, type LogStream, parseEntry } from './logs/cri-log.ts';
export { type LogRequest, type LogSource, readLog } from './logs/read-log.ts';
export { type NodeDns, dnsConfigOf } from './pod/dns-config.ts';
export { portClashes } from './pod/port-clash.ts';
export { mayManageCgroup, ownCgroups } from './runtime/sandbox/world-cgroup.ts';
export { planRoutes } from './network/route-plan.ts';
export { expand } from './pod/expand.ts';
export { oomScoreOf } from './pod/oom-score.ts';
export { type PhaseInput, type PodPhase, phaseOf } from './pod/phase.ts';
export { type ContainerHealth, type PlanInput, type PodPlan, planPod } from './pod/plan.ts';
export type { ContainerView, PodView, SandboxView } from './pod/pod-view.ts';
export { createRestartBackoff, type RestartBackoff } from './pod/restart-backoff.ts';
export { check } from './probe/check.ts';
export { createProber } from './probe/prober.ts';
export { writeFilesAtOnce } from './volume/atomic-files.ts';
export type { VolumeFiles } from './volume/projection.ts';
export { CpuRates, type CpuRate, type CpuReading } from './stats/cpu-rate.ts';
export { OutputCollector, type OutputCollectorOptions, type OutputLimits } from './logs/output-collector.ts';
