/** The daemon `flotilla kubelet`, and what stops the pods of a kubelet that is no longer running. */
export { type RuntimeChoice, endPods, reopenRuntime } from './runtime.ts';
export { type ShutdownRequest, type ShutdownStatus, serveShutdown, shutdownSocketIn } from './shutdown.ts';
export { type KubeletHost, type NodeReporterOptions, createKubeletDaemon } from './daemon.ts';
export { type ImageServerFiles, readImageServers } from './image-servers.ts';
