/**
 * Starts a mixed cluster on two test hosts, a control plane and one worker, set up with kubeadm. A `Cell` determines
 * whether each component is the upstream one or Flotilla's.
 */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Test } from 'tap';
import {
  type ControlPlane,
  type Maker,
  type Part,
  adminKubeconfig,
  startControlPlane,
} from '../../support/control-plane/control-plane.ts';
import { kubeadmConfig, podCidr } from '../../support/control-plane/kubeadm-files.ts';
import { type Worker, type WorkerOptions, joinWorker } from '../../support/control-plane/worker.ts';
import type { Teardown } from '../../support/cluster.ts';
import type { Daemon } from '../../support/hosts/commands.ts';
import { kubernetesProgram } from '../../support/programs.ts';
import type { Cell } from './cells.ts';
import { startDns, startIngress, startProxy } from './network-parts.ts';

export interface MixedCluster {
  readonly cell: Cell;
  readonly plane: ControlPlane;
  readonly worker: Worker;
  /** The running service proxy, DNS server and ingress controller, by name. */
  readonly network: Record<string, Daemon>;
  /** Runs a script on the control plane's host, where `kubectl` and `kubeadm` act as the administrator. */
  readonly sh: (script: string, ...args: readonly string[]) => Promise<string>;
}

export const workerName = 'worker';

const auditLog = '/var/log/audit.json';
const auditPolicy = {
  apiVersion: 'audit.k8s.io/v1',
  kind: 'Policy',
  omitStages: ['RequestReceived', 'ResponseStarted'],
  rules: [{ level: 'Metadata' }],
};

/** Returns the absolute path of a file that is given relative to the repository's root. */
export const repositoryFile = (path: string): string => fileURLToPath(new URL(`../../../${path}`, import.meta.url));

const rightsManifest = repositoryFile('examples/rights-on-kubernetes.yaml');

/**
 * Returns the additional flags of a control plane component. The API server gets an audit log. The scheduler and
 * controller manager get a long Lease, because with the default one a leader exits when the machine stalls for 10 s.
 */
export function componentFlags(part: Part, maker: Maker): readonly string[] {
  if (part === 'store') return [];
  if (part === 'apiserver') return ['--audit-policy-file=/etc/audit.json', `--audit-log-path=${auditLog}`];
  const duration = '--leader-elect-lease-duration=300s';
  if (maker === 'flotilla') return [duration];
  return [duration, '--leader-elect-renew-deadline=200s', '--leader-elect-retry-period=5s'];
}

/** The test or benchmark that owns a cluster. The cluster is stopped when its owner ends. */
type Owner = Teardown & Pick<Test, 'name' | 'passing'>;

export async function startMixedCluster(
  t: Owner,
  cell: Cell,
  ofWorker: Pick<WorkerOptions, 'flags' | 'addHost'> = {},
): Promise<MixedCluster> {
  const plane = await startControlPlane(t, { store: cell.store });
  const { hosts, host, api } = plane;
  const start = (part: Part): Promise<Daemon> => plane.start(part, cell[part], componentFlags(part, cell[part]));
  const sh: MixedCluster['sh'] = (script, ...args) =>
    host.sh(`export PATH=${kubernetesProgram('')}:$PATH KUBECONFIG=${adminKubeconfig}\n${script}`, ...args);
  writeFileSync(host.path('/etc/audit.json'), JSON.stringify(auditPolicy));
  await start('apiserver');
  await sh(
    `for phase in "upload-config kubeadm" "upload-config kubelet" bootstrap-token; do
      kubeadm init phase $phase --config "$1" --kubeconfig $KUBECONFIG
    done
    kubectl create clusterrolebinding kubeadm:cluster-admins --clusterrole cluster-admin --group kubeadm:cluster-admins
    kubectl apply -f "$2"`,
    kubeadmConfig,
    rightsManifest,
  );
  const joinCommand = await sh('kubeadm token create --print-join-command');
  await Promise.all([start('controllers'), start('scheduler'), hosts.busyboxArchive()]);
  const worker = await joinWorker({ hosts, api, joinCommand, name: workerName, kubelet: cell.kubelet, ...ofWorker });
  await host.sh('ip route add "$1" via "$2"', podCidr, worker.host.address);

  const cluster: MixedCluster = { cell, plane, worker, network: {}, sh };
  t.teardown(() => keepLogs(t, cluster));
  cluster.network['proxy'] = await startProxy(cluster, cell.proxy);
  if (cell.dns) cluster.network['dns'] = await startDns(cluster, cell.dns);
  if (cell.ingress) cluster.network['ingress'] = await startIngress(cluster, cell.ingress);
  return cluster;
}

export function listDaemons({ plane, worker, network }: MixedCluster): readonly (readonly [string, Daemon])[] {
  return Object.entries({ ...plane.daemons, kubelet: worker.kubelet, ...network });
}

interface AuditEvent {
  readonly verb: string;
  readonly requestURI: string;
  readonly user: { readonly username?: string };
  readonly responseStatus?: { readonly code?: number; readonly message?: string };
  readonly annotations?: Readonly<Record<string, string>>;
}

export function auditEvents({ plane }: MixedCluster): readonly AuditEvent[] {
  const lines = readFileSync(plane.host.path(auditLog), 'utf8').split('\n').slice(0, -1);
  return lines.map((line) => JSON.parse(line) as AuditEvent);
}

/**
 * Returns the requests of components that RBAC denied, according to the audit log. Three expected kinds are omitted:
 * - requests of nodes, because the Node authorizer denies access to a pod's objects until it has seen the pod;
 * - kubeadm's requests for objects that may not exist;
 * - the gRPC calls with which Flotilla's components detect that the API server is kube-apiserver.
 */
export function forbiddenRequests(cluster: MixedCluster): readonly string[] {
  const requests = auditEvents(cluster)
    .filter(({ annotations }) => annotations?.['authorization.k8s.io/decision'] === 'forbid')
    .filter(({ user }) => !/^system:(node:|bootstrap:|anonymous$)/.test(user.username ?? ''))
    .filter(({ requestURI }) => !requestURI.startsWith('/flotilla.v1.'))
    .map(({ user, verb, requestURI }) => `${user.username}: ${verb} ${requestURI.replace(/\?.*/, '')}`);
  return [...new Set(requests)];
}

/**
 * Saves the logs of all components if the environment variable `LOGS` names a directory. Otherwise, prints the end of
 * each log if the test has failed.
 */
function keepLogs(t: Owner, cluster: MixedCluster): void {
  const logs = listDaemons(cluster).map(([name, daemon]) => [name, daemon.output()] as const);
  const root = process.env['LOGS'];
  if (root === undefined) {
    if (!t.passing()) for (const [name, text] of logs) console.error(`--- ${name}\n${text.slice(-2000)}`);
    return;
  }
  const directory = join(root, t.name.replaceAll(/\W+/g, '-'));
  mkdirSync(directory, { recursive: true });
  for (const [name, text] of logs) writeFileSync(join(directory, `${name}.log`), text);
  writeFileSync(join(directory, 'audit.json'), readFileSync(cluster.plane.host.path(auditLog)));
}
