/**
 * Starts the two control planes that are compared: Flotilla (with `flotilla up`) and upstream Kubernetes. The
 * benchmarks access both through a kubeconfig.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ConnectionOptions } from 'node:tls';
import { loadKubeconfig } from '@flotilla/api-client';
import { type KeyPair, type Purpose, type Subject, makeCertificate } from '@flotilla/base/certificate';
import { buildKubeconfig } from '@flotilla/base/kubeconfig';
import { until } from '@flotilla/base/test/support/until';
import { type Cluster, type Teardown, startCluster } from '#support/cluster.js';
import { kubernetesProgram, programPath } from '#support/programs.js';
import { Connection } from '../api/connection.ts';
import { type Store, etcd, startMembers } from '../members.ts';
import { childrenOf } from '../proc.ts';
import type { Process } from './usage.ts';

export interface Side {
  readonly name: string;
  /** The path of the Node.js binary that runs Flotilla. Undefined if this side is upstream Kubernetes. */
  readonly node: string | undefined;
}

export interface ControlPlane {
  /** The path of an administrator's kubeconfig. */
  readonly kubeconfig: string;
  readonly store: Pick<Store, 'endpoints' | 'tls'>;
  processes(): readonly Process[];
}

/** The duration of a leader's lease in Flotilla's elections. It is Kubernetes' default. */
export const leaseSeconds = 15;

export const startControlPlane = (scope: Teardown, { node }: Side): Promise<ControlPlane> =>
  node === undefined ? startKubernetes(scope) : startFlotilla(scope, { node });

/** Reads the server address and TLS credentials from a kubeconfig, as options for opening a {@link Connection}. */
export async function readConnectionOptions(kubeconfig: string): Promise<ConnectionOptions> {
  const { server, tls } = await loadKubeconfig(kubeconfig);
  const { hostname: host, port } = new URL(server);
  return { host, port: Number(port), ca: tls?.ca, cert: tls?.cert, key: tls?.key };
}

/** The Node.js binary to use, and the number of replicas of each component. A count defaults to 1, except `apiProcesses`. */
type Shape = { readonly node: string } & Partial<
  Record<'members' | 'apiServers' | 'schedulers' | 'controllers' | 'apiProcesses', number>
>;

/** Starts a Flotilla control plane with each component in a separate process, and with Kubernetes' default timings. */
export async function startFlotilla(scope: Teardown, shape: Shape): Promise<ControlPlane & { cluster: Cluster }> {
  const { node, members = 1, apiServers = 1, schedulers = 1, controllers = 1, apiProcesses } = shape;
  const named = (prefix: string, length: number) => Array.from({ length }, (_, i) => ({ name: `${prefix}-${i + 1}` }));
  const config = {
    name: 'e2e',
    processes: 'separate',
    ports: 'auto',
    store: { members: named('store', members) },
    apiServers: named('apiserver', apiServers),
    apiServerFlags: apiProcesses === undefined ? [] : [`--processes=${apiProcesses}`],
    schedulers,
    controllers,
    dns: 0,
    kubelets: [],
    runtime: 'process',
    electionTtlSeconds: leaseSeconds,
    nodes: { monitorGraceSeconds: 50, podEvictionSeconds: 300 },
    network: { podRange: '127.40.0.0/16', serviceRange: '127.41.0.0/16' },
  };
  const cluster = await startCluster(scope, { config, node });
  const processes = (): readonly Process[] => {
    const running = cluster.running();
    const components = running.processes.flatMap(({ name, pid }) => (pid === undefined ? [] : { name, pid }));
    const workers = components
      .filter(({ name }) => name.startsWith('apiserver'))
      .flatMap(({ name, pid }) => childrenOf(pid).map((child, i) => ({ name: `${name} worker ${i + 1}`, pid: child })));
    return [{ name: 'supervisor', pid: running.pid }, ...components, ...workers];
  };
  return { cluster, kubeconfig: cluster.kubeconfig, store: cluster.store, processes };
}

/**
 * Flags that give kube-scheduler and kube-controller-manager their best performance: protobuf, effectively no client
 * rate limit, and a leader election lease so long that an overloaded API server cannot make it expire.
 */
export const bestComponentFlags = [
  '--kube-api-content-type=application/vnd.kubernetes.protobuf',
  '--kube-api-qps=1000000',
  '--kube-api-burst=1000000',
  '--leader-elect-lease-duration=10m',
  '--leader-elect-renew-deadline=9m',
];

/**
 * Starts an upstream Kubernetes control plane tuned for speed: etcd runs without TLS, and the components are in
 * `system:masters`, so neither RBAC nor API Priority and Fairness slows them down. Call {@link enterOwnNetwork} first.
 */
export async function startKubernetes(
  scope: Teardown,
  { members = 1, isApiServerOnly = false } = {},
): Promise<ControlPlane> {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-bench-'));
  scope.teardown(() => rmSync(directory, { recursive: true }));
  const credentials = await writeCredentials(directory);
  const { kubeconfig, ca, key } = credentials;
  const store = await startMembers(scope, etcd(programPath('etcd')), members);
  const processes: Process[] = store.endpoints.map((_, i) => ({ name: `etcd-${i + 1}`, pid: store.pidOf(i) }));
  const options = await readConnectionOptions(kubeconfig);
  const start = async (name: string, readyPath: string, flags: readonly string[]): Promise<void> => {
    const program = startProgram(scope, [kubernetesProgram(name), ...flags]);
    processes.push({ name, pid: program.pid });
    await until(`${name} is ready`, () => (program.assertRunning(), isServed(options, readyPath)));
  };
  await start('kube-apiserver', '/readyz', [...apiServerFlags(credentials, store), '--advertise-address=192.0.2.1']);
  if (!isApiServerOnly) {
    const common = [`--kubeconfig=${kubeconfig}`, '--secure-port=0', ...bestComponentFlags];
    await Promise.all([
      start('kube-scheduler', '/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-scheduler', common),
      start('kube-controller-manager', '/api/v1/namespaces/default/serviceaccounts/default', [
        ...common,
        `--root-ca-file=${ca}`,
        `--service-account-private-key-file=${key}`,
        // Without this flag, kube-controller-manager would create the plugin directory under `/usr`.
        `--flex-volume-plugin-dir=${directory}/flex`,
      ]),
    ]);
  }
  return { kubeconfig, store: { endpoints: store.endpoints }, processes: () => processes };
}

/** Returns the flags that both kube-apiserver and `flotilla apiserver` need to serve on 127.0.0.1:6443. */
export function apiServerFlags({ ca, certificate, key }: Credentials, store: Store): readonly string[] {
  return [
    `--etcd-servers=${store.endpoints.map((endpoint) => `http://${endpoint}`).join(',')}`,
    '--bind-address=127.0.0.1',
    '--service-cluster-ip-range=10.96.0.0/16',
    '--authorization-mode=Node,RBAC',
    `--client-ca-file=${ca}`,
    `--tls-cert-file=${certificate}`,
    `--tls-private-key-file=${key}`,
    '--service-account-issuer=https://kubernetes.default.svc',
    `--service-account-key-file=${key}`,
    `--service-account-signing-key-file=${key}`,
  ];
}

/** The paths of an administrator's kubeconfig, of the CA certificate, and of the server's certificate and key. */
type Credentials = Record<'kubeconfig' | 'ca' | keyof KeyPair, string>;

/** Generates certificates and an administrator's kubeconfig for an API server, and writes them to `directory`. */
export async function writeCredentials(directory: string): Promise<Credentials> {
  const write = (name: string, text: string): string => {
    writeFileSync(join(directory, name), text);
    return join(directory, name);
  };
  const time = { notBefore: new Date(0), notAfter: new Date(Date.now() + 86_400_000) };
  const authority = await makeCertificate({ subject: { commonName: 'ca' }, purpose: { type: 'authority' }, ...time });
  const issue = async (subject: Subject, purpose: Purpose): Promise<KeyPair> => {
    const { certificate, key } = await makeCertificate({ subject, purpose, ...time }, authority);
    return { certificate: write(`${purpose.type}.crt`, certificate), key: write(`${purpose.type}.key`, key) };
  };
  const admin = await issue({ commonName: 'admin', organization: 'system:masters' }, { type: 'client' });
  const kubeconfig = buildKubeconfig({
    clusterName: 'kubernetes',
    server: 'https://127.0.0.1:6443',
    authority: authority.certificate,
    user: 'admin',
    credential: { 'client-certificate': admin.certificate, 'client-key': admin.key },
  });
  return {
    ...(await issue({ commonName: 'kube-apiserver' }, { type: 'server', hosts: ['127.0.0.1', 'localhost'] })),
    kubeconfig: write('kubeconfig', JSON.stringify(kubeconfig)),
    ca: write('ca.crt', authority.certificate),
  };
}

export async function isServed(options: ConnectionOptions, path: string): Promise<boolean> {
  try {
    const connection = await Connection.open(options);
    const { code } = await connection.send('GET', path).finally(() => connection.close());
    return code === 200;
  } catch (error) {
    if (['ECONNREFUSED', 'ECONNRESET'].includes((error as NodeJS.ErrnoException).code ?? '')) return false;
    throw error;
  }
}

export interface Program {
  readonly pid: number;
  /**
   * Checks that the process is still running.
   * @throws Error if the process has exited; the message includes the last part of its output
   */
  assertRunning(): void;
  stop(): Promise<void>;
}

/** Spawns a program, and kills it when `scope` is torn down. */
export function startProgram(
  scope: Teardown,
  [command = '', ...args]: readonly string[],
  onLog?: (text: string) => void,
): Program {
  const child = spawn(command, args, { stdio: ['ignore', 'pipe', 'pipe'] });
  let tail = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding('utf8').on('data', (text: string) => {
      tail = (tail + text).slice(-2000);
      onLog?.(text);
    });
  }
  const exited = once(child, 'exit');
  const stop = async (): Promise<void> => {
    child.kill('SIGKILL');
    await exited;
  };
  scope.teardown(stop);
  return {
    pid: child.pid ?? 0,
    stop,
    assertRunning() {
      if ((child.exitCode ?? child.signalCode) !== null) throw new Error(`${command} has exited:\n${tail}`);
    },
  };
}

/**
 * Re-executes the current program in a new network namespace that has only a loopback interface. The function returns
 * only in the re-executed process; the original process waits and exits with the same code.
 */
export async function enterOwnNetwork(): Promise<void> {
  const marker = 'FLOTILLA_BENCH_OWN_NETWORK';
  if (process.env[marker] !== undefined) return;
  const namespaces = process.getuid?.() === 0 ? ['--net'] : ['--net', '--map-root-user'];
  const script = 'PATH=$PATH:/usr/sbin:/sbin ip link set lo up && exec "$@"';
  const env = { ...process.env, [marker]: '1' };
  const child = spawn('unshare', [...namespaces, 'sh', '-c', script, 'sh', ...process.argv], { env, stdio: 'inherit' });
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => child.kill(signal));
  await once(child, 'exit');
  process.exit(child.exitCode ?? 1);
}
