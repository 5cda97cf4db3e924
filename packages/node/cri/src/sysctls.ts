/** The sysctls of `PodSandboxConfig`. The kubelet decides which a pod may set, and a runtime writes them in the pod's namespaces. */

/** The kind of namespace that has its own value of a sysctl, whose name has dots. Undefined if the whole machine has one value. */
export function sysctlNamespaceOf(name: string): 'net' | 'ipc' | undefined {
  if (name.startsWith('net.')) return 'net';
  return /^(kernel\.(shm|msg|sem$)|fs\.mqueue\.)/.test(name) ? 'ipc' : undefined;
}
