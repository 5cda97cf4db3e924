/**
 * Measures the cost of 110 idle pods on a node with the sandbox runtime: the kubelet's CPU time and memory, and the
 * total memory of Flotilla's processes on the node. The total is measured twice: with the kubelet, the proxy and the
 * DNS server as three processes, and on a worker created by `flotilla join`.
 */
import { readFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { listDescendants } from '@flotilla/linux';
import { printedJoinString, startMachine } from '#e2e/machines/machines.js';
import { kubectlOn, namespace } from '#e2e/machines/web-workload.js';
import { runCommand, startCluster } from '#support/cluster.js';
import { withScope } from '#support/scope.js';
import type { Host } from '#support/hosts/host.js';
import { type Hosts, hostsMissing, openHosts } from '#support/hosts/hosts.js';
import type { Benchmark } from './benchmark.ts';
import { readCpuSeconds, readProcessMemory, pssAloneMiB } from './proc.ts';
import { Samples } from './samples.ts';

const fullCount = 110;
const fullSettleMs = 60_000;
/**
 * The duration of one sample when the benchmark is not scaled down. The kubelet syncs each pod once a minute, so a
 * sample includes one sync of every pod.
 */
const fullMeasuredMs = 60_000;
const cpuGoal = { of: 'median', is: 'at most', bound: 2 } as const;
/** The goal for the kubelet's resident memory: at most 90 MB, converted to MiB. */
const memoryGoal = { of: 'median', is: 'at most', bound: 90e6 / 2 ** 20 } as const;
const nodeMemoryGoal = { of: 'median', is: 'at most', bound: 150e6 / 2 ** 20 } as const;

export const benchmark: Benchmark = {
  runs: 3,
  async run({ runs, scale = 1, say }) {
    const podCount = Math.ceil(fullCount * scale);
    const [settleMs, measuredMs] = [fullSettleMs * scale, fullMeasuredMs * scale];
    const samples = new Samples();
    await withScope(async (scope) => {
      const shape = { storeMembers: 1, apiServers: 1, schedulers: 1, controllers: 1, kubelets: 1 };
      const cluster = await startCluster(scope, { ...shape, runtime: 'sandbox', monitorGraceSeconds: 40 });
      await fill(cluster.kubeconfig, podCount);
      say(`${podCount} pods run; idle for ${settleMs / 1000} s`);
      await delay(settleMs);
      const pid = cluster.pidOf('node-1');
      const name = `idle kubelet with ${podCount} pods`;
      for (let run = 0; run < runs; run++) {
        const before = { cpuSeconds: readCpuSeconds(pid), atMs: performance.now() };
        await delay(measuredMs);
        const lastedSeconds = (performance.now() - before.atMs) / 1000;
        const cpuPercent = (100 * (readCpuSeconds(pid) - before.cpuSeconds)) / lastedSeconds;
        const { rssMiB, pssMiB } = readProcessMemory(pid);
        samples.add({ name: `${name}: CPU`, side: 'flotilla', unit: '% of a core', goal: cpuGoal }, cpuPercent);
        samples.add({ name: `${name}: RSS`, side: 'flotilla', unit: 'MiB', goal: memoryGoal }, rssMiB);
        samples.add({ name: `${name}: PSS`, side: 'flotilla', unit: 'MiB' }, pssMiB);
        const daemons = ['node-1', 'node-1-proxy', 'dns-1'].map((one) => cluster.pidOf(one));
        const helpers = daemons.flatMap(listDescendants).filter((one) => !isPodProgram(one));
        const memory = { side: 'flotilla', unit: 'MiB' } as const;
        samples.add({ name: `${helpers.length} helper processes: PSS alone`, ...memory }, pssAloneMiB(helpers));
        samples.add(
          { name: 'a node of three daemons: PSS alone', ...memory, goal: nodeMemoryGoal },
          pssAloneMiB([...daemons, ...helpers]),
        );
        say(`${cpuPercent.toFixed(1)} % of a core, ${Math.round(rssMiB)} MiB resident`);
      }
    });
    const missing = hostsMissing();
    if (missing !== false) say(`skipped the worker measurement: ${missing}`);
    else {
      const row = { name: 'a worker: PSS alone', side: 'flotilla', unit: 'MiB', goal: nodeMemoryGoal } as const;
      await withScope(async (scope) => {
        const worker = await fullWorker(await openHosts(scope), podCount);
        for (let run = 0; run < runs; run++) {
          await delay(settleMs);
          samples.add(row, pssAloneMiB(worker.pids().filter((pid) => !isPodProgram(pid))));
        }
      });
    }
    return samples.rows();
  },
};

function isPodProgram(pid: number): boolean {
  return readFileSync(`/proc/${pid}/comm`, 'utf8') === 'sleep\n';
}

function idlePods(replicas: number, nodeName: string): object {
  const labels = { app: 'idle' };
  const containers = [{ name: 'main', image: 'none', imagePullPolicy: 'Never', command: ['sleep', '86399'] }];
  const template = { metadata: { labels }, spec: { containers, nodeName, terminationGracePeriodSeconds: 0 } };
  const spec = { replicas, selector: { matchLabels: labels }, template };
  return { apiVersion: 'apps/v1', kind: 'Deployment', metadata: { name: 'idle' }, spec };
}

async function fill(kubeconfig: string, podCount: number): Promise<void> {
  const input = JSON.stringify(idlePods(podCount, 'node-1'));
  for (const argv of [['create'], ['rollout', 'status']]) {
    const { code, stderr } = await runCommand('kubectl', [...argv, `--kubeconfig=${kubeconfig}`, '-f', '-'], {
      input,
    });
    if (code !== 0) throw new Error(`kubectl ${argv.join(' ')}: ${stderr}`);
  }
}

/**
 * Starts a server and a worker, and runs `podCount` idle pods on the worker, which it returns. After joining, the
 * worker is restarted with `flotilla resume`, the command that its systemd unit runs.
 */
async function fullWorker(hosts: Hosts, podCount: number): Promise<Host> {
  const [a, w] = await Promise.all([hosts.add('a'), hosts.add('w')]);
  const joining = startMachine(w, 'join', await printedJoinString(startMachine(a, 'init')));
  await joining.ready();
  await joining.daemon.stop();
  w.start(['flotilla', 'resume']);
  const kubectl = kubectlOn(a);
  await kubectl.apply({ apiVersion: 'v1', kind: 'Namespace', metadata: { name: namespace } }, idlePods(podCount, 'w'));
  await kubectl('rollout', 'status', 'deployment/idle');
  return w;
}
