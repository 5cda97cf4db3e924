/**
 * The entry point `@flotilla/cluster/kubelet`. It exports the functions that stop the pods of a kubelet that is no
 * longer running.
 */
export { endPods, reopenRuntime } from './kubelet-runtime.ts';
export { serveShutdown } from './kubelet-shutdown.ts';
