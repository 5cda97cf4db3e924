/**
 * Implements the kubelet's `--config` flag: reads a KubeletConfiguration file, such as the one kubeadm writes, and
 * converts it to flags.
 */
import { createSocket } from 'node:dgram';
import { dirname, resolve } from 'node:path';
import { OperatingError, isRecord } from '@flotilla/base';
import type { kubeletOptions } from '../options.ts';
import { readConfig } from '@flotilla/base/config-file';

const flagsOfFields: ReadonlyMap<string, keyof typeof kubeletOptions> = new Map([
  ['address', 'address'],
  ['allowedUnsafeSysctls', 'allowed-unsafe-sysctls'],
  ['authentication.anonymous.enabled', 'anonymous-auth'],
  ['authentication.x509.clientCAFile', 'client-ca-file'],
  ['authorization.mode', 'authorization-mode'],
  ['clusterDNS', 'cluster-dns'],
  ['clusterDomain', 'cluster-domain'],
  ['containerRuntimeEndpoint', 'container-runtime-endpoint'],
  ['enableSystemLogHandler', 'enable-system-log-handler'],
  ['evictionHard', 'eviction-hard'],
  ['evictionMaxPodGracePeriod', 'eviction-max-pod-grace-period'],
  ['evictionMinimumReclaim', 'eviction-minimum-reclaim'],
  ['evictionPressureTransitionPeriod', 'eviction-pressure-transition-period'],
  ['evictionSoft', 'eviction-soft'],
  ['evictionSoftGracePeriod', 'eviction-soft-grace-period'],
  ['healthzBindAddress', 'healthz-bind-address'],
  ['healthzPort', 'healthz-port'],
  ['imageGCHighThresholdPercent', 'image-gc-high-threshold'],
  ['imageGCLowThresholdPercent', 'image-gc-low-threshold'],
  ['imageMaximumGCAge', 'maximum-image-ttl-duration'],
  ['imageMinimumGCAge', 'minimum-image-ttl-duration'],
  ['kubeReserved', 'kube-reserved'],
  ['maxPods', 'max-pods'],
  ['nodeLeaseDurationSeconds', 'node-lease-duration-seconds'],
  ['oomScoreAdj', 'oom-score-adj'],
  ['podCIDR', 'pod-cidr'],
  ['podPidsLimit', 'pod-max-pids'],
  ['port', 'port'],
  ['resolvConf', 'resolv-conf'],
  ['rotateCertificates', 'rotate-certificates'],
  ['seccompDefault', 'seccomp-default'],
  ['serverTLSBootstrap', 'rotate-server-certificates'],
  ['shutdownGracePeriod', 'shutdown-grace-period'],
  ['shutdownGracePeriodCriticalPods', 'shutdown-grace-period-critical-pods'],
  ['staticPodPath', 'pod-manifest-path'],
  ['systemReserved', 'system-reserved'],
  ['tlsCertFile', 'tls-cert-file'],
  ['tlsPrivateKeyFile', 'tls-private-key-file'],
]);

/** The unsupported fields that can restrict access, with the values that ask for no more than this kubelet does. */
const restrictingFields = new Map<string, readonly unknown[]>([
  ['authentication.webhook.enabled', [true]],
  ['enableDebuggingHandlers', [true]],
  ['enableServer', [true]],
  ['imagePullCredentialsVerificationPolicy', ['NeverVerify', 'NeverVerifyPreloadedImages']],
  ['tlsCipherSuites', []],
  ['tlsMinVersion', ['VersionTLS10', 'VersionTLS11', 'VersionTLS12']],
]);

/** Matches the names of the fields that contain a path. Such paths are resolved relative to the config file. */
const pathFields = /(File|Path|resolvConf)$/u;

/** Flags that apply a KubeletConfiguration's defaults where they differ from the defaults of Flotilla's kubelet. */
const defaultFlags = [
  '--address=0.0.0.0',
  '--healthz-port=10248',
  '--runtime=containerd',
  '--node-log-dir=/var/log',
  '--device-plugin-dir=/var/lib/kubelet/device-plugins',
];

/** An address reserved for documentation (RFC 5737), so that only the default route matches it. */
const unassignedAddress = '203.0.113.254';

export interface KubeletConfig {
  readonly flags: readonly string[];
  /** The names of the fields that are set in the file but that this kubelet ignores. */
  readonly unsupported: readonly string[];
}

/**
 * Reads a KubeletConfiguration file and converts it to flags.
 * @throws OperatingError `CONFIG_UNREADABLE` if the file cannot be read or parsed, or `CONFIG_INVALID` if it is not a
 *   KubeletConfiguration or has a restriction that this kubelet cannot enforce
 */
export function readKubeletConfig(file: string): KubeletConfig {
  const flags = [...defaultFlags];
  const unsupported: string[] = [];
  const read = (field: string, value: unknown): void => {
    const flag = flagsOfFields.get(field);
    // Skip `0s`, because kubeadm writes it for every duration that should keep its default.
    if (value === null || value === '0s') return;
    if (restrictingFields.get(field)?.includes(value) === false && toFlagValue(field, value) !== '') {
      const problem = `${field} restricts access in a way that this kubelet can't enforce: remove the field to run without that restriction`;
      throw new OperatingError('CONFIG_INVALID', `--config ${file}: ${problem}`);
    }
    if (flag !== undefined) {
      const isPath = pathFields.test(field) && typeof value === 'string' && value !== '';
      flags.push(`--${flag}=${isPath ? resolve(dirname(file), value) : toFlagValue(field, value)}`);
    } else if (isRecord(value)) {
      for (const [key, inner] of Object.entries(value)) read(`${field}.${key}`, inner);
    } else if (!isImplied(field, value)) unsupported.push(field);
  };
  for (const [field, value] of Object.entries(fieldsIn(file))) read(field, value);
  return { flags, unsupported };
}

/**
 * Returns a `--node-ip` flag with the source address of the default route, which is the address that Kubernetes'
 * kubelet uses. Returns no flags if the machine has no default route.
 */
export function defaultNodeIpFlags(): Promise<readonly string[]> {
  const socket = createSocket('udp4');
  // Connecting a UDP socket sends no packet. It only makes the kernel choose a source address.
  return new Promise<readonly string[]>((settle) => {
    socket.once('error', () => settle([]));
    socket.once('connect', () => settle([`--node-ip=${socket.address().address}`]));
    socket.connect(9, unassignedAddress);
  }).finally(() => socket.close());
}

/**
 * Returns true if an unsupported field can be ignored without a warning: it has a zero value, or it asks for this
 * kubelet's fixed behavior.
 */
function isImplied(field: string, value: unknown): boolean {
  return restrictingFields.has(field) || value === 0 || value === '0' || value === '';
}

function toFlagValue(field: string, value: unknown): string {
  if (!isRecord(value)) return String(value);
  const separator = field === 'evictionHard' || field === 'evictionSoft' ? '<' : '=';
  return Object.entries(value)
    .map((entry) => entry.join(separator))
    .join(',');
}

function fieldsIn(file: string): Readonly<Record<string, unknown>> {
  const config = readConfig({ file, code: 'CONFIG_UNREADABLE' }).value;
  const { apiVersion, kind, ...fields } = isRecord(config) ? config : {};
  if (apiVersion === 'kubelet.config.k8s.io/v1beta1' && kind === 'KubeletConfiguration') return fields;
  throw new OperatingError(
    'CONFIG_INVALID',
    `--config ${file} is not a KubeletConfiguration of kubelet.config.k8s.io/v1beta1`,
  );
}

/**
 * The mapping from KubeletConfiguration fields to flags, and the default flags, exported for generating
 * docs/reference/.
 */
export const kubeletConfigKeys = { flagsOfFields, defaultFlags };
