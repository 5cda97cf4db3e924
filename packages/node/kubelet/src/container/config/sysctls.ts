/** Decides which sysctls a pod may set: those that Kubernetes considers safe, and those on the kubelet's allow list. */
import { type Pod } from '@flotilla/api';
import { sysctlNamespaceOf } from '@flotilla/cri';
import { admissionHooks } from '../../docker/hooks.ts';

/** The sysctls that every pod may set. They affect no other pod, and give the pod no resources beyond its limits. */
const safeSysctls = [
  'kernel.shm_rmid_forced',
  'net.ipv4.ip_local_port_range',
  'net.ipv4.ip_local_reserved_ports',
  'net.ipv4.ip_unprivileged_port_start',
  'net.ipv4.ping_group_range',
  'net.ipv4.tcp_fin_timeout',
  'net.ipv4.tcp_keepalive_intvl',
  'net.ipv4.tcp_keepalive_probes',
  'net.ipv4.tcp_keepalive_time',
  'net.ipv4.tcp_rmem',
  'net.ipv4.tcp_syncookies',
  'net.ipv4.tcp_wmem',
];

/**
 * Converts a sysctl name to the form with dots. As in sysctl.d(5), dots and slashes are swapped if the first separator
 * is a slash: `net/ipv4/conf/eth0.1` becomes `net.ipv4.conf.eth0/1`.
 */
export function normalizeSysctl(name: string): string {
  return /^[^.]*\//.test(name) ? name.replaceAll(/[./]/g, (separator) => (separator === '.' ? '/' : '.')) : name;
}

/**
 * Validates the entries of a sysctl allow list, such as `net.core.somaxconn` or `kernel.msg*`. Returns an error
 * message, or undefined if all are valid.
 */
export function allowedSysctlsProblem(patterns: readonly string[]): string | undefined {
  const malformed = patterns.find((pattern) => !/^[a-z0-9][-_a-z0-9./]*\*?$/.test(pattern));
  if (malformed !== undefined) return `"${malformed}" is neither the name of a sysctl nor a prefix that ends in *`;
  const global = patterns.find((pattern) => !sysctlNamespaceOf(normalizeSysctl(pattern).replace(/\*$/, '')));
  if (global === undefined) return undefined;
  return `the sysctls "${global}" are not known to be namespaced: only net.*, kernel.shm*, kernel.msg*, kernel.sem and fs.mqueue.* are`;
}

/**
 * Returns an error message if the pod sets a sysctl that the node forbids, and otherwise undefined. The message starts
 * with Kubernetes' wording.
 */
export function findForbiddenSysctl(pod: Pod, allowedUnsafe: readonly string[]): string | undefined {
  const { spec } = pod;
  const patterns = admissionHooks.allowsAnySysctl(pod)
    ? ['*']
    : [...safeSysctls, ...allowedUnsafe.map(normalizeSysctl)];
  for (const name of (spec.securityContext?.sysctls ?? []).map((sysctl) => normalizeSysctl(sysctl.name))) {
    const forbidden = `forbidden sysctl: "${name}"`;
    const namespace = sysctlNamespaceOf(name);
    if (namespace === undefined) return `${forbidden} not allowlisted, and not known to be namespaced`;
    if (!patterns.some((one) => (one.endsWith('*') ? name.startsWith(one.slice(0, -1)) : name === one)))
      return `${forbidden} not allowlisted: add it to the node's allowedUnsafeSysctls (on a machine, below kubelet in /etc/flotilla/config.yaml)`;
    if ((namespace === 'net' ? spec.hostNetwork : spec.hostIPC) === true)
      return `${forbidden} not allowed with host ${namespace} enabled`;
  }
  return undefined;
}
