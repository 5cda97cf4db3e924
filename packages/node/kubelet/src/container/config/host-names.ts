/** A pod's hostname, and its /etc/hosts, which the kubelet manages as in Kubernetes. */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { Container, HostAlias, Pod } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import type { Mount } from '@flotilla/cri';
import { podIdentityOf } from '../../pod/pod-identity.ts';

const hostsPath = '/etc/hosts';
/** The limit of a DNS label. */
const labelMaxLength = 63;
/** The kernel's limit. */
const hostnameMaxLength = 64;

export interface PodNames {
  readonly hostname: string;
  /** The pod's names in its own /etc/hosts. */
  readonly aliases: readonly string[];
}

export interface NodeNames {
  /** The hostname of `hostNetwork` pods. */
  readonly nodeHostname: string;
  /** E.g. `cluster.local`. */
  readonly clusterDomain: string;
}

/** @throws OperatingError `SANDBOX_CONFIG` if the FQDN is too long for a hostname */
export function podNames(pod: Pod, { nodeHostname, clusterDomain }: NodeNames): PodNames {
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
}

/** Writes the file that all containers of the pod share. Skipped if the container mounts its own. */
export function hostsMount({ volumeMounts = [] }: Container, file: HostsFile): readonly Mount[] {
  if (volumeMounts.some(({ mountPath }) => mountPath === hostsPath)) return [];
  const path = join(file.podsDirectory, podIdentityOf(file.pod).uid, 'etc-hosts');
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, hostsText(file), { mode: 0o644 });
  return [{ container_path: hostsPath, host_path: path, readonly: false }];
}

function hostsText({ pod, addresses, aliases }: HostsFile): string {
  const { hostNetwork, hostAliases = [] } = pod.spec;
  const own = [
    '127.0.0.1\tlocalhost',
    '::1\tlocalhost ip6-localhost ip6-loopback',
    ...addresses.map((address) => [address, ...aliases].join('\t')),
  ];
  const ofHost = existsSync(hostsPath) ? readFileSync(hostsPath, 'utf8').trimEnd().split('\n') : [];
  const lines = ['# Kubernetes-managed hosts file.', ...(hostNetwork === true ? ofHost : own)];
  const added = hostAliases.length > 0 ? ['', '# Entries added by HostAliases.', ...hostAliases.map(aliasLine)] : [];
  return `${[...lines, ...added].join('\n')}\n`;
}

function aliasLine({ ip, hostnames = [] }: HostAlias): string {
  return [ip, ...hostnames].join('\t');
}
