/**
 * Classifies the sysctls of `PodSandboxConfig` by Linux namespace. The kubelet decides which sysctls a pod may set, and
 * the runtime writes them in the pod's namespaces.
 */

/**
 * Returns the kind of Linux namespace that a sysctl belongs to, or undefined if the sysctl is not namespaced. `name`
 * must use dots as separators.
 */
export function sysctlNamespaceOf(name: string): 'net' | 'ipc' | undefined {
  if (name.startsWith('net.')) return 'net';
  return /^(kernel\.(shm|msg|sem$)|fs\.mqueue\.)/.test(name) ? 'ipc' : undefined;
}
