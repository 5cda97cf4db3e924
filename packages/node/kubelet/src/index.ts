/** This package is the kubelet. It runs the pods that are bound to a node, and reports their status. */
export { joinCluster } from './certificates/join-cluster.ts';
export { clientCertificate, keptCertificate, servingCertificate } from './certificates/node-certificate.ts';
export { readPair } from './certificates/pair-file.ts';
export { keepRenewed } from './certificates/renewal.ts';
export { requestCertificate } from './certificates/request-certificate.ts';
export { type Kubelet, type KubeletOptions, startKubelet } from './kubelet.ts';
export type { ReplicasWrapper } from './docker/hooks.ts';
export { Pressure } from './eviction/pressure.ts';
export { evictionOrder } from './eviction/order.ts';
export { amountIn, evictionSettings, type EvictionSettings } from './eviction/thresholds.ts';
export { computeAllocatable, parseReserved } from './node/allocatable.ts';
export { createImageGc, defaultImageGcLimits, imageGcLimits, planRemoval } from './node/image-gc.ts';
export { type ShutdownPeriod, shutdownPeriods } from './shutdown/node-shutdown.ts';
export { createKeptPodStopper } from './shutdown/kept-pods.ts';
export type { RunningPod } from './shutdown/stop-pods.ts';
export { kubeletOptions } from './options.ts';
export type { KubeletTls } from './server/kubelet-server.ts';

// The following exports are self-contained parts of the kubelet, for use in tests and in other node agents.
export { buildDnsConfig } from './container/config/dns-config.ts';
export { portClashes } from './admission/port-clash.ts';
export { expandVariables } from './pod/pod-spec.ts';
export { computeOomScoreAdjustment } from './container/config/linux-resources.ts';
export { computePodPhase } from './status/phase.ts';
export { type PlanInput, type PodPlan, planPod } from './worker/plan.ts';
export type { ContainerView, PodView, SandboxView } from './pod/pod-view.ts';
export { createRestartBackoff } from './worker/restart-backoff.ts';
export { runProbeAction } from './probe/check.ts';
export { createProber } from './probe/prober.ts';
export { writeFilesAtOnce } from './volume/atomic-files.ts';
export type { VolumeFiles } from './volume/projection.ts';
export { CpuRates } from './stats/cpu-rate.ts';
export { awaitPodCidr } from './node/pod-cidr.ts';
export { keepNodeLease } from './node/node-lease.ts';
export { allowedSysctlsProblem } from './container/config/sysctls.ts';
export { removeLogsOfKubelet } from './pod/pod-logs.ts';
export { csiRecordsIn } from './csi/layout.ts';
export { removeStandardPaths } from './volume/standard-paths.ts';
