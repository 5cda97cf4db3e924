/**
 * Tests what happens to the pods when `flotilla up`, which runs all components in its own process, is killed with
 * SIGKILL.
 */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fullSizeOnly, sampled } from '@flotilla/base/test/support/test-run';
import type { Pod } from '@flotilla/api';
import { until } from '@flotilla/base/test/support/until';
import { processIdentity } from '@flotilla/cluster';
import { trySandbox } from '@flotilla/runtime';
import t from 'tap';
import { type Cluster, flotillaCommand, smallCluster, startCluster } from '../../support/cluster.ts';
import { childProcesses, isAlive } from '../../support/processes.ts';
import { missingTools } from '../../support/tools.ts';
import { unprivilegedUser } from '../../support/unprivileged.ts';

const skip = missingTools('kubectl');

async function podIn(cluster: Cluster): Promise<Pod> {
  return (await cluster.kubectlJson('get', 'pod', 'web')) as Pod;
}

/** Starts a pod that prints its process id, and returns that id. */
async function startPod(cluster: Cluster): Promise<number> {
  // The command has `$$$$` because Kubernetes expands each `$$` to `$`, so the shell sees `$$`.
  await cluster.kubectl('run', 'web', '--image=none', '--command', '--', 'sh', '-c', 'echo $$$$; exec sleep 3600');
  let log = '';
  await until('the pod has written', async () => (log = (await cluster.kubectl('logs', 'web')).stdout.trim()) !== '');
  const pid = Number(log);
  assert(Number.isInteger(pid), log);
  return pid;
}

async function killUp(cluster: Cluster): Promise<void> {
  const { pid } = cluster.running();
  process.kill(pid, 'SIGKILL');
  await until('it is gone', () => !isAlive(pid));
}

/** A function that simulates what a power loss does to the content of a file that was not synced. */
type Damage = (text: string) => string;

/**
 * Returns a function that rewrites a file's content as if it were from an earlier boot. Every process that the file
 * names gets the id and start time of `pid`, which simulates pid reuse after a reboot.
 */
function ofEarlierBoot(pid: number): Damage {
  const bootId = readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim();
  const startTime = readFileSync(`/proc/${pid}/stat`, 'utf8').split(' ')[21];
  const reused: Readonly<Record<string, unknown>> = { pid, startTime, identity: processIdentity(pid) };
  return (text) =>
    JSON.stringify(JSON.parse(text), (key, value: unknown) => reused[key] ?? value).replaceAll(bootId, 'earlier-boot');
}

t.test('pod processes exit when `flotilla up` is killed', { skip }, async (t) => {
  const stranger = spawn('sleep', ['3600'], unprivilegedUser(flotillaCommand));
  t.teardown(() => void stranger.kill());
  const cluster = await startCluster(t, smallCluster);
  const { state } = cluster;
  let pid = await startPod(cluster);
  await killUp(cluster);
  await until('the pod has ended', () => !isAlive(pid));

  const onLinux = { skip: process.platform !== 'linux' && 'needs Linux' };
  await t.test(
    'after a simulated power loss, the next `flotilla up` restarts the pods and leaves a process with a reused pid alone',
    onLinux,
    async (t) => {
      for (const damage of sampled([() => '', ofEarlierBoot(stranger.pid ?? 0)], 2)) {
        if (isAlive(pid)) await killUp(cluster);
        await until('the pod has ended', () => !isAlive(pid));
        const records = readdirSync(join(state, 'nodes'), { recursive: true, encoding: 'utf8' }).filter((name) =>
          name.endsWith('.json'),
        );
        for (const file of [join(state, 'running.json'), ...records.map((name) => join(state, 'nodes', name))]) {
          writeFileSync(file, damage(readFileSync(file, 'utf8')));
        }
        await cluster.start();
        await until('the pod runs again', async () => {
          // Read only the last line, because the log may still begin with the lines of an earlier container.
          const last = Number((await cluster.kubectl('logs', 'web', '--tail=1')).stdout);
          if (last === 0 || last === pid) return false;
          pid = last;
          return true;
        });
        t.ok(isAlive(pid));
        t.same(
          [stranger.exitCode, stranger.signalCode],
          [null, null],
          'a process with a number of the earlier boot runs on',
        );
      }
    },
  );
});

t.test(
  'with keepPods, pods keep running after `flotilla up` is killed, and the next `flotilla up` adopts them',
  { skip: fullSizeOnly.skip || skip },
  async (t) => {
    const cluster = await startCluster(t, { ...smallCluster, keepPods: true });
    const pid = await startPod(cluster);
    const before = await podIn(cluster);
    await killUp(cluster);
    t.ok(isAlive(pid));
    await cluster.start();
    await until('its node is ready again', async () => {
      const { code, stdout } = await cluster.kubectl('get', 'nodes', '--no-headers');
      return code === 0 && / Ready /.test(stdout);
    });
    const after = await podIn(cluster);
    t.ok(isAlive(pid));
    t.equal(after.status?.containerStatuses?.[0]?.containerID, before.status?.containerStatuses?.[0]?.containerID);
    t.equal(after.status?.containerStatuses?.[0]?.restartCount, 0);
    await cluster.kubectl('delete', 'pod', 'web', '--now');
    await until('the pod has ended', () => !isAlive(pid));
  },
);

const trial = await trySandbox();

t.test(
  'with the keepPods setting, sandbox pods keep running after `flotilla up` is killed or stopped, until the cluster starts without that setting',
  { skip: skip || (!trial.works && trial.reason) },
  async (t) => {
    const cluster = await startCluster(t, { ...smallCluster, runtime: 'sandbox', keepPods: true });
    const mark = `KEPT_IN=${cluster.directory}`;
    const pids = (): number[] => childProcesses((environment) => environment.split('\0').includes(mark));
    await cluster.kubectl('run', 'web', '--image=none', `--env=${mark}`, '--command', '--', 'sleep', '3600');
    await cluster.kubectl('wait', 'pod/web', '--for=condition=Ready');
    const [before, { status }] = [pids(), await podIn(cluster)];
    t.equal(before.length, 1);
    const askApiServer = 'curl -sk https://kubernetes.default/version';

    for (const end of sampled([() => cluster.stop(), killUp], 2)) {
      await end(cluster);
      await cluster.start();
      await until('the pod reaches the cluster by name', async () => {
        const { stdout } = await cluster.kubectl('exec', 'web', '--', ...askApiServer.split(' '));
        return stdout.includes('gitVersion');
      });
      t.same(pids(), before);
      t.same((await podIn(cluster)).status?.containerStatuses, status?.containerStatuses);
    }
    t.notMatch(cluster.printed(), /File exists/, 'the way out is made again');

    const configFile = join(cluster.directory, 'e2e.yaml');
    const config = readFileSync(configFile, 'utf8');
    await cluster.stop();
    writeFileSync(configFile, config.replace('name: node-1', 'name: node-2'));
    await t.rejects(cluster.start(), /the kept pods live in a network that was made for other/);
    t.same(pids(), before);

    writeFileSync(configFile, config.replace('keepPods: true', 'keepPods: false'));
    await cluster.start();
    t.notOk(pids().some((pid) => before.includes(pid)));
    await cluster.stop();
    t.same(pids(), []);
  },
);
