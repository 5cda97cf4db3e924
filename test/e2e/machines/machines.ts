/** Functions that create and inspect clusters on test hosts, using `flotilla init` and `flotilla join`. */
import { readFileSync } from 'node:fs';
import { type Node, nodes, pods } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';
import type { RunningCluster, RunningProcess } from '@flotilla/cluster';
import type { Daemon } from '../../support/hosts/commands.ts';
import type { Host } from '../../support/hosts/host.ts';
import type { Hosts } from '../../support/hosts/hosts.ts';
import { ifThere } from '../../support/processes.ts';

export const stateDirectory = '/var/lib/flotilla';

/** A test host on which `flotilla init` or `flotilla join` runs with `--foreground`. */
export interface Machine {
  readonly host: Host;
  /** The most recently started `flotilla` process of this machine. */
  readonly daemon: Daemon;
  /**
   * Starts the same `flotilla` command again, without waiting for it to become ready. The previous process must have
   * exited.
   */
  start(): void;
  /** Resolves when the running `flotilla` command prints that the machine is part of the cluster. */
  ready(): Promise<void>;
  /**
   * Returns the process that runs a component (`agent`, `control-plane` or `store`), including its PID on the test
   * host.
   */
  processOf(component: string): RunningProcess | undefined;
}

export interface MachineCluster {
  readonly hosts: Hosts;
  /** The three servers. The first one created the cluster with `flotilla init`, and the other two joined it. */
  readonly servers: readonly [Machine, Machine, Machine];
  readonly worker: Machine;
  /** An API client with administrator credentials, connected to the first server. */
  readonly api: ApiClient;
}

/**
 * Runs `flotilla ARGS --foreground` on a test host, without waiting for the machine to become ready.
 * @param args the arguments of the `flotilla` command
 */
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

/** Waits until `flotilla init` prints its `flotilla join …` line, and returns the join string from that line. */
export async function printedJoinString({ daemon }: Machine): Promise<string> {
  return (await daemon.printed(/^flotilla join (\S+)\n/m))[1] ?? '';
}

export function createToken({ host }: Pick<Machine, 'host'>, role: 'server' | 'worker'): Promise<string> {
  return host.sh('flotilla token create --role "$1"', role);
}

export function adminClient(hosts: Hosts, { host }: Pick<Machine, 'host'>): Promise<ApiClient> {
  return hosts.apiClient(host, `${stateDirectory}/kubeconfig`);
}

/**
 * Starts a cluster of the servers `a`, `b` and `c` and the worker `w` with default flags. The machines join
 * concurrently.
 */
export async function startMachineCluster(hosts: Hosts): Promise<MachineCluster> {
  const [a, b, c, w] = await Promise.all([hosts.add('a'), hosts.add('b'), hosts.add('c'), hosts.add('w')]);
  const first = startMachine(a, 'init');
  const worker = startMachine(w, 'join', await printedJoinString(first));
  const join = async (host: Host): Promise<Machine> => startMachine(host, 'join', await createToken(first, 'server'));
  const servers = [first, ...(await Promise.all([join(b), join(c)] as const))] as const;
  await Promise.all([...servers, worker].map((machine) => machine.ready()));
  return { hosts, servers, worker, api: await adminClient(hosts, first) };
}

/**
 * Returns the store's members as `NAME voter` or `NAME learner`, sorted. A member that has not started yet has an empty
 * name.
 */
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

/**
 * Runs a sleeping pod named `sleeper-NODE` on a machine. The pod tolerates all taints, so it is not evicted when its
 * node becomes unreachable.
 */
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
  const commandOf = (pid: number) => ifThere(() => readFileSync(`/proc/${pid}/cmdline`, 'latin1'));
  return host.pids().find((pid) => commandOf(pid) === `${sleeper.join('\0')}\0`);
}

/**
 * Lists everything that Flotilla has left on a host: files, processes, links, network namespaces, nftables tables and
 * mounts. Returns an empty string if the host is clean.
 */
export function tracesOn(host: Host): Promise<string> {
  return host.sh(`exec 2>/dev/null; set +e
    find ${stateDirectory} /etc/cni -type f; ls -d /run/flotilla
    ps -eo args | grep -vE '^(sh -ec|ps|grep) ' | grep -E '^(\\S*node|flotilla) |${stateDirectory}|7654321'
    ip -brief link | grep -vE '^(lo|eth0)'; ip netns list; nft list tables
    grep ${stateDirectory} /proc/mounts; true`);
}

/**
 * Polls `condition` until it is true. Unlike `until`, it treats a rejection as "not yet", which suits tests in which
 * servers stop and restart.
 */
export function eventually(what: string, condition: () => Promise<boolean>): Promise<void> {
  return until(what, condition, { pauseMs: 200, retryOn: () => true });
}
