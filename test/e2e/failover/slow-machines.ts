/** Starts clusters on test hosts that have little CPU time or slow disks, and rolls out a Deployment on them. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Test } from 'tap';
import type { Host } from '../../support/hosts/host.ts';
import { type Hosts, openHosts } from '../../support/hosts/hosts.ts';
import { kubernetesProgram } from '../../support/programs.ts';
import { type Machine, createToken, printedJoinString, startMachine, stateDirectory } from '../machines/machines.ts';

export interface Slowness {
  /** The fraction of one CPU core that all hosts get in total. Default: no limit. */
  readonly cores?: number;
  /** If true, every disk sync takes 500 ms. Default: false. */
  readonly slowSyncs?: boolean;
}

const replicas = 4;
const labels = { app: 'sleeper' };
const containers = [{ name: 'sleep', image: 'none', command: ['sleep', '86400'] }];
const deployment = {
  apiVersion: 'apps/v1',
  kind: 'Deployment',
  metadata: { name: 'sleeper' },
  spec: {
    replicas,
    selector: { matchLabels: labels },
    template: { metadata: { labels }, spec: { containers, terminationGracePeriodSeconds: 1 } },
  },
};

/**
 * Runs `flotilla init`, then one `flotilla join` for each role in `joins`, and then a rollout. The pods of the
 * Deployment's first revision are already running during the joins.
 */
export async function testSlowMachines(
  t: Test,
  { joins, ...slowness }: Slowness & { readonly joins: readonly ('server' | 'worker')[] },
): Promise<void> {
  const hosts = await openHosts(t);
  const [first, ...others] = await addSlowHosts(t, hosts, { count: 1 + joins.length, ...slowness });
  const founder = startMachine(first, 'init');
  await step(t, 'init', () => untilSetUp(founder));
  const kubectl = createKubectl(first, `${stateDirectory}/kubeconfig`);
  await step(t, 'the first rollout', () => deploy(kubectl));
  for (const [i, host] of others.entries()) {
    await step(t, `the join of a ${joins[i]}`, async () => {
      const text = await (joins[i] === 'server' ? createToken(founder, 'server') : printedJoinString(founder));
      await untilSetUp(startMachine(host, 'join', text));
    });
  }
  await testRollout(t, kubectl);
}

/**
 * Runs `flotilla up`, two rollouts and `flotilla down` on one slow host.
 * @param flags extra flags for `flotilla up`
 */
export async function testSlowUp(t: Test, slowness: Slowness, ...flags: readonly string[]): Promise<void> {
  const [host] = await addSlowHosts(t, await openHosts(t), { count: 1, ...slowness });
  const cluster = ['--name=slow', '--state-dir=/var/lib/clusters'];
  await step(t, 'up', async () =>
    t.match(await host.sh('flotilla up --detach "$@"', ...cluster, ...flags), /is up after/),
  );
  const kubectl = createKubectl(host, '/var/lib/clusters/slow/kubeconfig');
  await step(t, 'the first rollout', () => deploy(kubectl));
  await testRollout(t, kubectl);
  await step(t, 'down', () => host.sh('flotilla down "$@"', ...cluster));
}

async function addSlowHosts(
  t: Test,
  hosts: Hosts,
  { count, cores, slowSyncs = false }: Slowness & { readonly count: number },
): Promise<readonly [Host, ...Host[]]> {
  const add = (i: number): Promise<Host> => hosts.add(`slow-${i}`, { slowSyncs });
  const all = await Promise.all([add(0), ...Array.from({ length: count - 1 }, (_, i) => add(i + 1))] as const);
  if (cores !== undefined) hosts.limitCpu(cores);
  const warnings = `cat /var/lib/flotilla/logs/*.log /var/lib/clusters/*/logs/*.log | grep -E '"(warn|error)"|lead|switched' | grep -vE 'list failed|endpoint failed|watch stream lost' | sort -t'"' -k7 | tail -n 150`;
  t.teardown(async () => {
    hosts.limitCpu(Infinity);
    if (t.passing() && process.env['LOGS'] === undefined) return;
    for (const host of all) t.comment(`${host.name}:\n${(await host.run(['sh', '-c', warnings])).stdout}`);
  });
  return all;
}

async function step(t: Test, name: string, run: () => Promise<unknown>): Promise<void> {
  const startedMs = performance.now();
  await run();
  t.comment(`${name} took ${((performance.now() - startedMs) / 1000).toFixed(0)} s`);
}

/**
 * Waits until a machine's setup command has finished. The wait has no timeout of its own: only the command's timeouts
 * and the test file's timeout limit it.
 */
async function untilSetUp(machine: Machine): Promise<void> {
  while (!machine.daemon.hasExited() && !/^This machine is /m.test(machine.daemon.output())) await delay(250);
  await machine.ready();
}

type Kubectl = (args: string, input?: string) => Promise<string>;

/**
 * Returns a function that runs kubectl on a host, and retries on timeouts and connection errors, as any client of a
 * slow cluster must.
 */
function createKubectl(host: Host, kubeconfig: string): Kubectl {
  const unavailable = /etcdserver|timeout|timed out|deadline|unable to handle|connection|EOF/i;
  return async (args, input = '') => {
    for (;;) {
      const argv = [kubernetesProgram('kubectl'), `--kubeconfig=${kubeconfig}`, ...args.split(' ')];
      const { code, stdout, stderr } = await host.run(argv, { input });
      if (code === 0) return stdout;
      if (!unavailable.test(stderr)) throw new Error(`kubectl ${args}: ${stderr}`);
      await delay(1_000);
    }
  };
}

async function deploy(kubectl: Kubectl): Promise<void> {
  await kubectl('apply --validate=false --filename=-', JSON.stringify(deployment));
  await kubectl('rollout status deployment/sleeper');
}

async function testRollout(t: Test, kubectl: Kubectl): Promise<void> {
  await step(t, 'the second rollout', async () => {
    await kubectl('set env deployment/sleeper REVISION=2');
    t.match(await kubectl('rollout status deployment/sleeper'), 'successfully rolled out');
  });
  const reasons = (await kubectl('get events --output=jsonpath={.items[*].reason}')).split(' ');
  t.same(
    reasons.filter((reason) => reason.includes('Evict')),
    [],
    'no pod was evicted',
  );
  t.comment(`nodes were marked NotReady ${reasons.filter((reason) => reason === 'NodeNotReady').length} times`);
  t.ok(reasons.includes('Scheduled'), 'the events were recorded');
}
