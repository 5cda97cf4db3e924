/**
 * The entry point `@flotilla/cluster/kubelet`. It exports the functions that stop the pods of a kubelet that is no
 * longer running.
 */
export { type RuntimeChoice, endPods, reopenRuntime } from './runtime.ts';
export { type ShutdownRequest, type ShutdownStatus, serveShutdown, shutdownSocketIn } from './shutdown.ts';
export { type NodeReporterOptions, createKubeletDaemon } from './daemon.ts';
export { type ImageServerFiles, readImageServers } from './image-servers.ts';
