/** `@flotilla/cluster/kubelet`: reaches the pods of a kubelet that does not run. */
export { endPods, reopenRuntime } from './kubelet-runtime.ts';
export { serveShutdown } from './kubelet-shutdown.ts';
