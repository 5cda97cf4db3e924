/** The flags of the API server, under kube-apiserver's names, for the features that exist here. */
import { OperatingError, type OptionTable, type OptionValues } from '@flotilla/base';
import { readPluginSettings } from '../admission/plugins/configuration.ts';
import { readAuditPolicy } from '../audit/policy.ts';
import { accessOptionTable, accessOptions } from './access-flags.ts';
import { readEgress } from '../egress/configuration.ts';
import { flagFiles } from '../config/files.ts';
import type { ApiServerOptions } from './options.ts';

export const apiServerOptionTable = {
  'etcd-servers': {
    kind: 'list',
    default: ['http://127.0.0.1:2379'],
    placeholder: 'URL,…',
    help: 'The endpoints of the store',
  },
  'etcd-cafile': { kind: 'string', placeholder: 'FILE', help: "The CA that verifies the store's certificate" },
  'etcd-certfile': { kind: 'string', placeholder: 'FILE', help: 'Client certificate towards the store' },
  'etcd-keyfile': { kind: 'string', placeholder: 'FILE', help: 'Its key' },
  'etcd-compaction-interval': {
    kind: 'integer',
    default: 300,
    min: 0,
    help: 'Seconds between compactions of the store; 0: never',
  },
  'audit-policy-file': {
    kind: 'string',
    placeholder: 'FILE',
    help: 'Which requests are written to the audit log, as an audit Policy; none unless given',
  },
  'audit-log-path': {
    kind: 'string',
    placeholder: 'FILE',
    help: 'The audit log; - is the standard output',
  },
  'audit-log-maxsize': { kind: 'integer', default: 0, min: 0, help: 'Megabytes after which it is rotated; 0: never' },
  'audit-log-maxage': { kind: 'integer', default: 0, min: 0, help: 'Days that old files are kept; 0: for ever' },
  'audit-log-maxbackup': { kind: 'integer', default: 0, min: 0, help: 'How many old files are kept; 0: all' },
  'audit-log-compress': { kind: 'boolean', default: false, help: 'Compress old files' },
  'encryption-provider-config': {
    kind: 'string',
    placeholder: 'FILE',
    help: 'Which resources are encrypted in the store, as an EncryptionConfiguration; none unless given',
  },
  'bind-address': { kind: 'string', default: '127.0.0.1', placeholder: 'IP', help: 'Address to listen on' },
  'secure-port': { kind: 'integer', default: 6443, min: 0, max: 65_535, help: 'Port to listen on; 0: any free one' },
  'advertise-address': {
    kind: 'string',
    placeholder: 'IP',
    help: 'Where pods reach this server, for the service `kubernetes`; there is none unless given',
  },
  'advertise-port': {
    kind: 'integer',
    min: 1,
    max: 65_535,
    help: 'Port at that address; the secure port unless given',
  },
  'tls-cert-file': {
    kind: 'string',
    placeholder: 'FILE',
    help: 'Serving certificate, with its chain; its names are the hosts that requests may name',
  },
  'tls-private-key-file': { kind: 'string', placeholder: 'FILE', help: 'Its key' },
  ...accessOptionTable,
  'kubelet-client-certificate': { kind: 'string', placeholder: 'FILE', help: 'Client certificate towards kubelets' },
  'kubelet-client-key': { kind: 'string', placeholder: 'FILE', help: 'Its key' },
  'kubelet-certificate-authority': {
    kind: 'string',
    placeholder: 'FILE',
    help: "The CA that verifies the kubelets' certificates",
  },
  'proxy-client-cert-file': {
    kind: 'string',
    placeholder: 'FILE',
    help: 'Client certificate towards aggregated API servers, which trust what a front proxy says of the user',
  },
  'proxy-client-key-file': { kind: 'string', placeholder: 'FILE', help: 'Its key' },
  'egress-selector-config-file': {
    kind: 'string',
    placeholder: 'FILE',
    help: 'How to reach kubelets, as an EgressSelectorConfiguration; directly unless given',
  },
  'service-cluster-ip-range': {
    kind: 'string',
    default: '10.0.0.0/24',
    placeholder: 'CIDR',
    help: 'Addresses of services: a range, or one of each IP family with a comma between them',
  },
  'service-node-port-range': {
    kind: 'string',
    default: '30000-32767',
    placeholder: 'PORTS',
    help: 'Ports of the nodes at which services are reached from outside of the cluster',
  },
  'enable-admission-plugins': {
    kind: 'list',
    default: [],
    placeholder: 'NAME,…',
    help: 'Admission plugins that run beside those that are on by default',
  },
  'disable-admission-plugins': {
    kind: 'list',
    default: [],
    placeholder: 'NAME,…',
    help: 'Admission plugins that do not run',
  },
  'admission-control-config-file': {
    kind: 'string',
    placeholder: 'FILE',
    help: 'Settings of admission plugins, as an AdmissionConfiguration: the defaults and exemptions of PodSecurity',
  },
  'default-not-ready-toleration-seconds': {
    kind: 'integer',
    default: 300,
    min: 0,
    help: 'Seconds that a pod stays on a node that is not ready, unless the pod says otherwise',
  },
  'default-unreachable-toleration-seconds': {
    kind: 'integer',
    default: 300,
    min: 0,
    help: 'Seconds that a pod stays on a node that cannot be reached, unless the pod says otherwise',
  },
  'max-requests-inflight': {
    kind: 'integer',
    default: 400,
    min: 1,
    help: 'Requests that are served at a time, together with those of the next flag: all priority levels share them',
  },
  'max-mutating-requests-inflight': {
    kind: 'integer',
    default: 200,
    min: 1,
    help: 'Requests that are served at a time, beside those of the flag before',
  },
  'request-timeout': {
    kind: 'integer',
    default: 60,
    min: 1,
    help: 'Seconds that a request other than a watch may take',
  },
} as const satisfies OptionTable;

export type ApiServerFlags = OptionValues<typeof apiServerOptionTable>;

/**
 * Reads the files that flags name.
 * @throws OperatingError `INVALID_OPTIONS`, listing every flag that is missing and every file that can't be read.
 */
export async function apiServerOptions(flags: ApiServerFlags): Promise<ApiServerOptions> {
  const files = flagFiles();
  const { problems } = files;
  const read = async (name: keyof ApiServerFlags): Promise<string | undefined> => {
    const path = flags[name];
    return typeof path === 'string' ? await files.read(name, path) : undefined;
  };
  const required = async (name: 'tls-cert-file' | 'tls-private-key-file'): Promise<string> => {
    if (flags[name] === undefined) problems.push(`--${name} is required: the API server speaks TLS only`);
    return (await read(name)) ?? '';
  };
  const address = flags['advertise-address'];
  const egressFile = flags['egress-selector-config-file'];
  const encryptionFile = flags['encryption-provider-config'];
  const pluginsFile = flags['admission-control-config-file'];
  const etcdCa = await read('etcd-cafile');
  const etcdCert = await read('etcd-certfile');
  const etcdKey = await read('etcd-keyfile');
  const options: ApiServerOptions = {
    etcdServers: flags['etcd-servers'],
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
    bindAddress: flags['bind-address'],
    securePort: flags['secure-port'],
    tlsCert: await required('tls-cert-file'),
    tlsKey: await required('tls-private-key-file'),
    ...(await accessOptions(flags, files)),
    kubeletTls: {
      cert: await read('kubelet-client-certificate'),
      key: await read('kubelet-client-key'),
      ca: await read('kubelet-certificate-authority'),
    },
    proxyCertificate: { cert: await read('proxy-client-cert-file'), key: await read('proxy-client-key-file') },
    ...(address !== undefined && { advertised: { address, port: flags['advertise-port'] ?? flags['secure-port'] } }),
    ...(egressFile !== undefined && { dialCluster: await readEgress(egressFile) }),
    serviceClusterIpRange: flags['service-cluster-ip-range'],
    serviceNodePortRange: flags['service-node-port-range'],
    admissionPlugins: {
      enabled: flags['enable-admission-plugins'],
      disabled: flags['disable-admission-plugins'],
    },
    ...(pluginsFile !== undefined && { pluginSettings: await readPluginSettings(pluginsFile) }),
    tolerations: {
      notReadySeconds: flags['default-not-ready-toleration-seconds'],
      unreachableSeconds: flags['default-unreachable-toleration-seconds'],
    },
    maxRequestsInFlight: flags['max-requests-inflight'],
    maxMutatingRequestsInFlight: flags['max-mutating-requests-inflight'],
    requestTimeoutMs: flags['request-timeout'] * 1_000,
  };
  if (problems.length > 0) throw new OperatingError('INVALID_OPTIONS', problems.join('\n'));
  return options;

  async function auditOf(policyFile: string): Promise<ApiServerOptions['audit']> {
    const path = flags['audit-log-path'];
    if (path === undefined) problems.push('--audit-policy-file needs --audit-log-path');
    return {
      policy: await readAuditPolicy(policyFile),
      log: {
        path: path ?? '-',
        maxSizeBytes: flags['audit-log-maxsize'] * 1024 * 1024,
        maxAgeMs: flags['audit-log-maxage'] * 86_400_000,
        maxBackups: flags['audit-log-maxbackup'],
        compress: flags['audit-log-compress'],
      },
    };
  }

  /** Loads the ciphers only where they are needed. */
  async function encryptionOf(path: string): Promise<ApiServerOptions['encryption']> {
    const { readEncryption } = await import('../encryption/configuration.ts');
    return readEncryption(path);
  }
}
