/**
 * The entry point of the API server package. The server offers the Kubernetes API over REST and gRPC, both backed by
 * one registry.
 */
export { foreseeingKinds, foreseenPod } from './admission/plugins/foreseen-pod.ts';
export type { ClusterDial } from './egress/dial.ts';
export { type ApiServerFlags, apiServerOptionTable, apiServerOptions } from './server/flags.ts';
export type { ApiServerOptions } from './server/options.ts';
export { type RunningApiServer, startApiServer } from './server/start.ts';
export type { KubeletTls } from './subresources/kubelet-access.ts';
