/** The API server's flags: the supported subset of kube-apiserver's, under the same names. */
import { isIPv6 } from 'node:net';
import { OperatingError, type OptionTable, type OptionValues, readResourceLimits } from '@flotilla/base';
import { createOutsideHttps } from '@flotilla/base/outside-https';
import { readPluginSettings } from '../admission/plugins/configuration.ts';
import { readAuditPolicy } from '../audit/policy.ts';
import { accessOptionTable, accessOptions } from './access-flags.ts';
import { readEgress } from '../egress/configuration.ts';
import { type FileSource, diskFiles } from '../config/file-source.ts';
import { flagFiles } from '../config/files.ts';
import { processesMax } from '../processes/shared-marks.ts';
import { clientMemoryFor } from '../request/client-memory.ts';
import { defaultAddressTypes } from '../subresources/kubelet-access.ts';
import type { ApiServerOptions } from './options.ts';

export const apiServerOptionTable = {
  'etcd-servers': {
    kind: 'list',
    default: ['http://127.0.0.1:2379'],
    placeholder: 'URL,…',
    help: 'Endpoints of the store',
  },
  'etcd-prefer-first': {
    kind: 'boolean',
    default: false,
    help: 'Use the first of --etcd-servers whenever it is available, instead of following the leader',
  },
  'etcd-cafile': { kind: 'string', placeholder: 'FILE', help: "CA bundle that verifies the store's certificate" },
  'etcd-certfile': { kind: 'string', placeholder: 'FILE', help: 'Client certificate for the store' },
  'etcd-keyfile': { kind: 'string', placeholder: 'FILE', help: 'Private key for --etcd-certfile' },
  'etcd-compaction-interval': {
    kind: 'integer',
    default: 300,
    min: 0,
    help: 'Seconds between compactions of the store, unless it grows by 128 MiB sooner; 0 disables compaction',
  },
  'audit-policy-file': {
    kind: 'string',
    placeholder: 'FILE',
    help: 'Audit policy; without one, nothing is audited',
  },
  'audit-log-path': {
    kind: 'string',
    placeholder: 'FILE',
    help: 'Audit log file; - means standard output',
  },
  'audit-log-maxsize': {
    kind: 'integer',
    default: 0,
    min: 0,
    help: 'Size in megabytes at which the audit log is rotated; 0 disables rotation',
  },
  'audit-log-maxage': {
    kind: 'integer',
    default: 0,
    min: 0,
    help: 'Days to keep rotated audit logs; 0 means no limit',
  },
  'audit-log-maxbackup': {
    kind: 'integer',
    default: 0,
    min: 0,
    help: 'Number of rotated audit logs to keep; 0 means no limit',
  },
  'audit-log-compress': { kind: 'boolean', default: false, help: 'Compress rotated audit logs' },
  'encryption-provider-config': {
    kind: 'string',
    placeholder: 'FILE',
    help: 'EncryptionConfiguration for encryption at rest',
  },
  'bind-address': {
    kind: 'string',
    placeholder: 'IP',
    help: 'Address to listen on. Default: all addresses with --advertise-address, else 127.0.0.1',
  },
  'secure-port': {
    kind: 'integer',
    default: 6443,
    min: 0,
    max: 65_535,
    help: 'Port to listen on; 0 picks a free port',
  },
  'advertise-address': {
    kind: 'string',
    placeholder: 'IP',
    help: 'Address to publish as an endpoint of the kubernetes Service; without it, that Service is not created',
  },
  'advertise-port': {
    kind: 'integer',
    min: 1,
    max: 65_535,
    help: 'Port to publish with --advertise-address. Default: the secure port',
  },
  'tls-cert-file': {
    kind: 'string',
    placeholder: 'FILE',
    help: 'Serving certificate and its chain; a name in the Host header of a request must be one of its names',
  },
  'tls-private-key-file': { kind: 'string', placeholder: 'FILE', help: 'Private key for --tls-cert-file' },
  ...accessOptionTable,
  'kubelet-client-certificate': { kind: 'string', placeholder: 'FILE', help: 'Client certificate for kubelets' },
  'kubelet-client-key': { kind: 'string', placeholder: 'FILE', help: 'Private key for --kubelet-client-certificate' },
  'kubelet-certificate-authority': {
    kind: 'string',
    placeholder: 'FILE',
    help: "CA bundle that verifies the kubelets' certificates; without it they are not verified",
  },
  'kubelet-preferred-address-types': {
    kind: 'list',
    default: defaultAddressTypes,
    placeholder: 'TYPE,…',
    help: "Types of a node's addresses at which to reach its kubelet, in the order of preference",
  },
  'allow-privileged': {
    kind: 'boolean',
    default: true,
    help: 'Allow privileged containers. Only true is supported; use Pod Security to forbid them',
  },
  'proxy-client-cert-file': {
    kind: 'string',
    placeholder: 'FILE',
    help: 'Front proxy client certificate for aggregated API servers',
  },
  'proxy-client-key-file': { kind: 'string', placeholder: 'FILE', help: 'Private key for --proxy-client-cert-file' },
  'egress-selector-config-file': {
    kind: 'string',
    placeholder: 'FILE',
    help: 'EgressSelectorConfiguration for connections into the cluster network. Default: connect directly',
  },
  'service-cluster-ip-range': {
    kind: 'string',
    default: '10.0.0.0/24',
    placeholder: 'CIDR',
    help: 'Range of Service cluster IPs; for dual-stack, two ranges separated by a comma',
  },
  'service-node-port-range': {
    kind: 'string',
    default: '30000-32767',
    placeholder: 'PORTS',
    help: 'Port range for NodePort Services',
  },
  'enable-admission-plugins': {
    kind: 'list',
    default: [],
    placeholder: 'NAME,…',
    help: 'Admission plugins to enable in addition to the default ones',
  },
  'disable-admission-plugins': {
    kind: 'list',
    default: [],
    placeholder: 'NAME,…',
    help: 'Admission plugins to disable',
  },
  'admission-control-config-file': {
    kind: 'string',
    placeholder: 'FILE',
    help: 'AdmissionConfiguration with the settings of PodSecurity and ResourceQuota, and static webhooks and policies',
  },
  'default-not-ready-toleration-seconds': {
    kind: 'integer',
    default: 300,
    min: 0,
    help: 'Default tolerationSeconds for the not-ready:NoExecute taint',
  },
  'default-unreachable-toleration-seconds': {
    kind: 'integer',
    default: 300,
    min: 0,
    help: 'Default tolerationSeconds for the unreachable:NoExecute taint',
  },
  'max-requests-inflight': {
    kind: 'integer',
    default: 400,
    min: 1,
    help: 'Added to --max-mutating-requests-inflight, the concurrency limit that all priority levels share',
  },
  'max-mutating-requests-inflight': {
    kind: 'integer',
    default: 200,
    min: 1,
    help: 'Added to --max-requests-inflight, the concurrency limit that all priority levels share',
  },
  'shared-images-dir': {
    kind: 'string',
    placeholder: 'DIR',
    help: 'Image store whose blobs nodes may fetch by digest, below /flotilla/images/',
  },
  'request-timeout': {
    kind: 'integer',
    default: 60,
    min: 1,
    help: 'Timeout in seconds for requests that are not long-running',
  },
  processes: {
    kind: 'integer',
    min: 1,
    max: processesMax,
    help: 'The number of processes that serve connections. Default: one, and under load up to one for every two cores, at most 8',
  },
} as const satisfies OptionTable;

export type ApiServerFlags = OptionValues<typeof apiServerOptionTable>;

/**
 * Returns the default bind address: all addresses if an address is advertised, and otherwise loopback. kubeadm sets
 * only the advertised address, and expects the server to listen both there and on loopback.
 */
function defaultBindAddress(advertised: string | undefined): string {
  if (advertised === undefined) return '127.0.0.1';
  return isIPv6(advertised) ? '::' : '0.0.0.0';
}

/**
 * Converts flags to options, reading the files that they refer to.
 * @throws OperatingError `INVALID_OPTIONS`, listing every missing flag and unreadable file.
 */
export async function apiServerOptions(
  flags: ApiServerFlags,
  source: FileSource = diskFiles,
): Promise<ApiServerOptions> {
  const files = flagFiles(source);
  const { problems } = files;
  const read = (name: keyof ApiServerFlags): string | undefined => {
    const path = flags[name];
    return typeof path === 'string' ? files.read(name, path) : undefined;
  };
  const required = (name: 'tls-cert-file' | 'tls-private-key-file'): string => {
    if (flags[name] === undefined) problems.push(`--${name} is required: the API server speaks TLS only`);
    return read(name) ?? '';
  };
  if (!flags['allow-privileged'])
    problems.push('--allow-privileged=false is not supported: enforce the Pod Security level baseline instead');
  const address = flags['advertise-address'];
  const egressFile = flags['egress-selector-config-file'];
  const encryptionFile = flags['encryption-provider-config'];
  const pluginsFile = flags['admission-control-config-file'];
  const etcdCa = read('etcd-cafile');
  const etcdCert = read('etcd-certfile');
  const etcdKey = read('etcd-keyfile');
  const outsideHttps = createOutsideHttps(process.env, source.readMachineCas);
  const options: ApiServerOptions = {
    outsideHttps,
    etcdServers: flags['etcd-servers'],
    etcdPrefersFirst: flags['etcd-prefer-first'],
    ...(etcdCa !== undefined && {
      etcdTls: {
        ca: etcdCa,
        ...(etcdCert !== undefined && { cert: etcdCert }),
        ...(etcdKey !== undefined && { key: etcdKey }),
      },
    }),
    ...(encryptionFile !== undefined && { encryption: await encryptionOf(encryptionFile) }),
    ...(flags['audit-policy-file'] !== undefined && { audit: await auditOf(flags['audit-policy-file']) }),
    compactionIntervalMs: flags['etcd-compaction-interval'] * 1_000,
    bindAddress: flags['bind-address'] ?? defaultBindAddress(address),
    securePort: flags['secure-port'],
    tlsCert: required('tls-cert-file'),
    tlsKey: required('tls-private-key-file'),
    ...(await accessOptions(flags, files)),
    kubeletTls: {
      cert: read('kubelet-client-certificate'),
      key: read('kubelet-client-key'),
      ca: read('kubelet-certificate-authority'),
    },
    kubeletAddressTypes: flags['kubelet-preferred-address-types'],
    proxyCertificate: { cert: read('proxy-client-cert-file'), key: read('proxy-client-key-file') },
    ...(address !== undefined && { advertised: { address, port: flags['advertise-port'] ?? flags['secure-port'] } }),
    ...(egressFile !== undefined && { dialCluster: await readEgress(egressFile, source, outsideHttps) }),
    serviceClusterIpRange: flags['service-cluster-ip-range'],
    serviceNodePortRange: flags['service-node-port-range'],
    admissionPlugins: {
      enabled: flags['enable-admission-plugins'],
      disabled: flags['disable-admission-plugins'],
    },
    ...(pluginsFile !== undefined && { pluginSettings: await readPluginSettings(pluginsFile, source) }),
    tolerations: {
      notReadySeconds: flags['default-not-ready-toleration-seconds'],
      unreachableSeconds: flags['default-unreachable-toleration-seconds'],
    },
    maxRequestsInFlight: flags['max-requests-inflight'],
    maxMutatingRequestsInFlight: flags['max-mutating-requests-inflight'],
    clientMemoryBytes: clientMemoryFor(readResourceLimits().memoryLimitBytes / (flags.processes ?? 1)),
    sharedImagesDirectory: flags['shared-images-dir'],
    requestTimeoutMs: flags['request-timeout'] * 1_000,
  };
  if (problems.length > 0) throw new OperatingError('INVALID_OPTIONS', problems.join('\n'));
  return options;

  async function auditOf(policyFile: string): Promise<ApiServerOptions['audit']> {
    const path = flags['audit-log-path'];
    if (path === undefined) problems.push('--audit-policy-file needs --audit-log-path');
    return {
      policy: await readAuditPolicy(policyFile, source),
      log: {
        path: path ?? '-',
        maxSizeBytes: flags['audit-log-maxsize'] * 1024 * 1024,
        maxAgeMs: flags['audit-log-maxage'] * 86_400_000,
        maxBackups: flags['audit-log-maxbackup'],
        compress: flags['audit-log-compress'],
      },
    };
  }

  /**
   * Reads the encryption configuration. Its module is imported lazily, so that the ciphers are loaded only if they are
   * needed.
   */
  async function encryptionOf(path: string): Promise<ApiServerOptions['encryption']> {
    const { readEncryption } = await import('../encryption/configuration.ts');
    return readEncryption(path, source);
  }
}
