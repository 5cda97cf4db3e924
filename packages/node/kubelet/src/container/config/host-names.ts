/** Computes a pod's hostname and writes its /etc/hosts, which the kubelet manages as in Kubernetes. */
import { existsSync, mkdirSync, readFileSync, truncateSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { Container, HostAlias, Pod, Service } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import type { Mount } from '@flotilla/cri';
import { podIdentityOf } from '../../pod/pod-identity.ts';
import { networkHooks } from '../../docker/hooks.ts';

const hostsPath = '/etc/hosts';
/** The maximum length of a DNS label. */
const labelMaxLength = 63;
/** The maximum length of a hostname that the Linux kernel accepts. */
const hostnameMaxLength = 64;

export interface PodNames {
  readonly hostname: string;
  /** The names that the pod's /etc/hosts maps to the pod's own IP addresses. */
  readonly aliases: readonly string[];
}

export interface NodeNames {
  /** The hostname of `hostNetwork` pods. */
  readonly nodeHostname: string;
  /** The cluster domain, e.g. `cluster.local`. */
  readonly clusterDomain: string;
}

/**
 * Returns a pod's hostname and its names for /etc/hosts, from its spec and its Docker options.
 * @throws OperatingError `SANDBOX_CONFIG` if the FQDN is too long for a hostname, or `CONTAINER_CONFIG` if the Docker
 *   options are invalid
 */
export function podNames(pod: Pod, node: NodeNames): PodNames {
  return networkHooks.withNames(pod, namesFromSpec(pod, node));
}

function namesFromSpec(pod: Pod, { nodeHostname, clusterDomain }: NodeNames): PodNames {
  const { hostNetwork, hostname, hostnameOverride, subdomain = '', setHostnameAsFQDN } = pod.spec;
  const { name, namespace } = podIdentityOf(pod);
  if (hostNetwork === true) return { hostname: nodeHostname, aliases: [] };
  if (hostnameOverride !== undefined) return { hostname: hostnameOverride, aliases: [hostnameOverride] };
  const short = hostname || name.slice(0, labelMaxLength).replace(/[-.]+$/, '');
  if (subdomain === '') return { hostname: short, aliases: [short] };
  const full = `${short}.${subdomain}.${namespace}.svc.${clusterDomain}`;
  if (setHostnameAsFQDN === true && full.length > hostnameMaxLength) {
    const message = `the FQDN ${full} is longer than ${hostnameMaxLength} characters, and setHostnameAsFQDN is true`;
    throw new OperatingError('SANDBOX_CONFIG', message);
  }
  return { hostname: setHostnameAsFQDN === true ? full : short, aliases: [full, short] };
}

export interface HostsFile {
  readonly podsDirectory: string;
  readonly pod: Pod;
  /** The pod's IP addresses, one per family. */
  readonly addresses: readonly string[];
  readonly aliases: readonly string[];
  /** The node's IP address, which replaces Docker's special value `host-gateway` in host entries. */
  readonly nodeAddress?: string | undefined;
  /** The Services in which the Service named by `DockerOptions.hostsFrom` is looked up. Default: none. */
  readonly services?: readonly Service[];
}

function hostsFilePath({ podsDirectory, pod }: Pick<HostsFile, 'podsDirectory' | 'pod'>): string {
  return join(podsDirectory, podIdentityOf(pod).uid, 'etc-hosts');
}

/**
 * Returns a read-only mount of the /etc/hosts of the pod whose network the container shares. Returns no mount if that
 * pod has no hosts file, or if the container mounts a volume at /etc/hosts.
 */
export function sharedHostsMount(container: Container, owner: Pick<HostsFile, 'podsDirectory' | 'pod'>): Mount[] {
  const path = hostsFilePath(owner);
  const isWanted = existsSync(path) && !container.volumeMounts?.some(({ mountPath }) => mountPath === hostsPath);
  return isWanted ? [{ container_path: hostsPath, host_path: path, readonly: true }] : [];
}

/**
 * Updates a pod's hosts file if it exists. The file is bind-mounted and so cannot be replaced. It is overwritten in
 * place and truncated afterwards, so that readers never see it empty.
 */
export function updateHostsFile(file: HostsFile): void {
  const [path, text] = [hostsFilePath(file), hostsText(file)];
  if (!existsSync(path)) return;
  writeFileSync(path, text, { flag: 'r+' });
  truncateSync(path, Buffer.byteLength(text));
}

/**
 * Writes the hosts file that all containers of the pod share, and returns its mount. Does nothing if the container
 * mounts a volume at /etc/hosts.
 */
export function hostsMount({ volumeMounts = [] }: Container, file: HostsFile): readonly Mount[] {
  if (volumeMounts.some(({ mountPath }) => mountPath === hostsPath)) return [];
  const path = hostsFilePath(file);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, hostsText(file), { mode: 0o644 });
  return [{ container_path: hostsPath, host_path: path, readonly: false }];
}

function hostsText(file: HostsFile): string {
  const { pod, addresses, aliases } = file;
  const { hostNetwork, hostAliases = [] } = pod.spec;
  const own = [
    '127.0.0.1\tlocalhost',
    '::1\tlocalhost ip6-localhost ip6-loopback',
    ...addresses.map((address) => [address, ...aliases].join('\t')),
  ];
  const ofHost = existsSync(hostsPath) ? readFileSync(hostsPath, 'utf8').trimEnd().split('\n') : [];
  const lines =
    hostNetwork === true
      ? ['# Kubernetes-managed hosts file (host network).', ...ofHost]
      : ['# Kubernetes-managed hosts file.', ...own];
  const added = hostAliases.length > 0 ? ['', '# Entries added by HostAliases.', ...hostAliases.map(aliasLine)] : [];
  return `${[...lines, ...added, ...networkHooks.hostsLines(file)].join('\n')}\n`;
}

function aliasLine({ ip, hostnames = [] }: HostAlias): string {
  return [ip, ...hostnames].join('\t');
}
