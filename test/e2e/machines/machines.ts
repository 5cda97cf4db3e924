/** Clusters of `flotilla init` and `flotilla join` on test hosts. */
import { existsSync, readFileSync } from 'node:fs';
import { type Node, nodes, pods } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import type { RunningCluster, RunningProcess } from '@flotilla/cluster';
import type { Daemon } from '../../hosts/commands.ts';
import type { Host } from '../../hosts/host.ts';
import type { Hosts } from '../../hosts/hosts.ts';
import { until } from '../support/until.ts';

export const stateDirectory = '/var/lib/flotilla';

/** A host on which `init` or `join` runs with `--foreground`. */
export interface Machine {
  readonly host: Host;
  /** The command that was last started. */
  readonly daemon: Daemon;
  /** Runs the same command again, without waiting. The last one must have ended. */
  start(): void;
  /** Resolves when that command says that the machine is in the cluster. */
  ready(): Promise<void>;
  /** `agent`, `control-plane` or `brain`, with its pid on the host. */
  processOf(component: string): RunningProcess | undefined;
}

export interface MachineCluster {
  readonly hosts: Hosts;
  /** The first one has run `init`. */
  readonly servers: readonly [Machine, Machine, Machine];
  readonly worker: Machine;
  /** The administrator's client of the first server's API server. */
  readonly api: ApiClient;
}

/** @param args of `flotilla` */
export function startMachine(host: Host, ...args: readonly string[]): Machine {
  const run = (): Daemon => host.start(['flotilla', ...args, '--foreground']);
  let daemon = run();
  return {
    host,
    get daemon() {
      return daemon;
    },
    start: () => void (daemon = run()),
    ready: async () => void (await daemon.printed(/^This machine is /m)),
    processOf(component) {
      const running = readFileSync(host.path(`${stateDirectory}/running.json`), 'utf8');
      const { processes } = JSON.parse(running) as RunningCluster;
      return processes.find((one) => one.component === component);
    },
  };
}

/** The string in the line that `init` prints. */
export async function printedJoinString({ daemon }: Machine): Promise<string> {
  return (await daemon.printed(/^flotilla join (\S+)\n/m))[1] ?? '';
}

export function createToken({ host }: Pick<Machine, 'host'>, role: 'server' | 'worker'): Promise<string> {
  return host.sh('flotilla token create --role "$1"', role);
}

export function adminClient(hosts: Hosts, { host }: Pick<Machine, 'host'>): Promise<ApiClient> {
  return hosts.apiClient(host, `${stateDirectory}/kubeconfig`);
}

/** Starts servers `a`, `b` and `c` and the worker `w`, all joining at once, with default flags. */
export async function startMachineCluster(hosts: Hosts): Promise<MachineCluster> {
  const [a, b, c, w] = await Promise.all([hosts.add('a'), hosts.add('b'), hosts.add('c'), hosts.add('w')]);
  const first = startMachine(a, 'init');
  const worker = startMachine(w, 'join', await printedJoinString(first));
  const join = async (host: Host): Promise<Machine> => startMachine(host, 'join', await createToken(first, 'server'));
  const servers = [first, ...(await Promise.all([join(b), join(c)] as const))] as const;
  await Promise.all([...servers, worker].map((machine) => machine.ready()));
  return { hosts, servers, worker, api: await adminClient(hosts, first) };
}

/** The store's members as `NAME voter` or `NAME learner`, sorted. One that has not started has no name. */
export async function describeMembers({ host }: Pick<Machine, 'host'>): Promise<readonly string[]> {
  const list = await host.sh(`. ${stateDirectory}/etcdctl.env; etcdctl member list -w json`);
  const { members } = JSON.parse(list) as { members: { name?: string; isLearner?: boolean }[] };
  return members.map(({ name = '', isLearner = false }) => `${name} ${isLearner ? 'learner' : 'voter'}`).sort();
}

export function isReady({ status }: Node): boolean {
  return status?.conditions?.some((one) => one.type === 'Ready' && one.status === 'True') ?? false;
}

export async function nodeNames(api: ApiClient): Promise<readonly string[]> {
  return (await api.resource(nodes).list()).items.map(({ metadata }) => metadata.name);
}

const sleeper = ['sleep', '7654321'];

/** Runs the pod `sleeper-NODE`, which stays however long its node is silent. */
export async function startSleeper(api: ApiClient, { host }: Pick<Machine, 'host'>, image = 'none'): Promise<void> {
  const metadata = { namespace: 'default', name: `sleeper-${host.name}` };
  const containers = [{ name: 'sleep', image, command: sleeper }];
  const spec = {
    nodeName: host.name,
    containers,
    terminationGracePeriodSeconds: 1,
    tolerations: [{ operator: 'Exists' }],
  };
  await api.resource(pods).create({ apiVersion: 'v1', kind: 'Pod', metadata, spec });
  await eventually(
    `${metadata.name} runs`,
    async () => (await api.resource(pods).get(metadata)).status?.phase === 'Running',
  );
}

export function sleeperPid({ host }: Pick<Machine, 'host'>): number | undefined {
  const commandOf = (file: string): string => (existsSync(file) ? readFileSync(file, 'latin1') : '');
  return host.pids().find((pid) => commandOf(`/proc/${pid}/cmdline`) === `${sleeper.join('\0')}\0`);
}

/** Lists what Flotilla has on a host: files, processes, links, namespaces, rules and mounts. Empty on a clean one. */
export function tracesOn(host: Host): Promise<string> {
  return host.sh(`exec 2>/dev/null; set +e
    find ${stateDirectory} /etc/cni -type f; ls -d /run/flotilla
    ps -eo args | grep -vE '^(sh -ec|ps|grep) ' | grep -E '^(\\S*node|flotilla) |${stateDirectory}|7654321'
    ip -brief link | grep -vE '^(lo|eth0)'; ip netns list; nft list tables
    grep ${stateDirectory} /proc/mounts; true`);
}

/** Like `until`, for a time in which servers come and go: an error counts as "not yet". */
export function eventually(what: string, condition: () => Promise<boolean>): Promise<void> {
  return until(what, () => condition().catch(() => false), 200);
}
