/**
 * Tests `flotilla chaos`, and what `flotilla status` and the live view report about leader elections. All scenarios
 * share one cluster.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { configMaps, leases, microTimestamp, namespaces } from '@flotilla/api';
import { createApiClient, createLeaderElector, loadKubeconfig } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';
import { createEtcdClient, prefixRange } from '@flotilla/store-client';
import t from 'tap';
import { flotillaCommand, startCluster } from '../../support/cluster.ts';
import { unprivilegedUser } from '../../support/unprivileged.ts';

const cluster = await startCluster(t, {
  kubelets: 1,
  runtime: 'process',
  monitorGraceSeconds: 300,
  electionTtlSeconds: 4,
});
const access = await loadKubeconfig(cluster.kubeconfig);
const api = createApiClient({ ...access, transport: 'rest' });
const etcd = createEtcdClient(cluster.store);
t.teardown(() => {
  api.close();
  etcd.close();
});

const isPaused = (pid: number): boolean => /\) T /.test(readFileSync(`/proc/${pid}/stat`, 'utf8'));
const hasNamespace = async (): Promise<boolean> =>
  (await api.resource(namespaces).list()).items.some(({ metadata }) => metadata.name === 'flotilla-chaos');

/**
 * Runs `flotilla status` until its output matches, and returns that output. It retries because `status` omits the
 * elections whenever the API server takes more than 3 s to respond.
 */
async function untilStatusShows(pattern: RegExp, ...flags: string[]): Promise<string> {
  let stdout = '';
  await until(`status shows ${pattern}`, async () => {
    ({ stdout } = await cluster.flotilla('status', ...flags));
    return pattern.test(stdout);
  });
  return stdout;
}

/**
 * Waits until the output of `flotilla up` matches. That command observes the cluster at intervals, so it may miss a state
 * that lasts only a second, such as the time without a leader after a killed scheduler has been restarted.
 */
const untilPrinted = (pattern: RegExp): Promise<void> =>
  until(`flotilla up has printed ${pattern}`, () => pattern.test(cluster.printed()));

/** Starts `flotilla chaos` with `$KUBECONFIG` set to a path that does not exist. */
function spawnChaos(args: readonly string[]) {
  const env = { ...process.env, HOME: cluster.directory, KUBECONFIG: '/nonexistent' };
  const options = { ...unprivilegedUser(flotillaCommand), cwd: cluster.directory, env };
  const child = spawn(process.execPath, [flotillaCommand, 'chaos', ...args], options);
  const output = { stdout: '', stderr: '' };
  child.stdout.setEncoding('utf8').on('data', (text: string) => (output.stdout += text));
  child.stderr.setEncoding('utf8').on('data', (text: string) => (output.stderr += text));
  const ended = once(child, 'close').then(([code]) => ({ ...output, code: code as number | null }));
  return { child, output, ended };
}

/**
 * Starts `flotilla chaos`, and resolves once it prints output. The command is retried while it reports that the cluster
 * is still degraded from an earlier scenario.
 */
async function startChaos(...args: string[]): Promise<ReturnType<typeof spawnChaos>> {
  let run = spawnChaos(args);
  await until('the command accepts the cluster', () => {
    if (run.child.exitCode !== null && run.output.stderr.includes('already degraded')) run = spawnChaos(args);
    return run.output.stdout !== '' || (run.child.exitCode !== null && run.output.stderr !== '');
  });
  return run;
}

async function untilPaused({ output }: ReturnType<typeof spawnChaos>): Promise<number> {
  const pid = (): string | undefined => /paused the leader, \S+ \(pid (\d+)\)/.exec(output.stdout)?.[1];
  await until('a leader is paused', () => pid() !== undefined || output.stderr !== '');
  return Number(pid());
}

await t.test(
  'flotilla chaos without flags kills each leader once, loses no write, and leaves no objects behind',
  async (t) => {
    const objectKeys = async (): Promise<readonly string[]> => {
      const { kvs } = await etcd.kv.range({ ...prefixRange('/'), keysOnly: true });
      return kvs.map(({ key }) => Buffer.from(key).toString());
    };
    const before = new Set(await objectKeys());
    const { code, stdout, stderr } = await (await startChaos()).ended;
    t.equal(code, 0, stderr);
    t.comment(stdout);
    for (const target of ['store', 'scheduler', 'controllers']) {
      const lines = [
        `${target}: killed the leader, (\\S+) `,
        `${target}: \\S+ took over after \\d+ ms`,
        `${target}: \\1 is back`,
        'longest pauses: writes \\d+ ms, scheduling \\d+ ms',
      ];
      t.match(stdout, new RegExp(lines.join('.*\\n.*')));
    }
    t.match(stdout, /All [1-9]\d* acknowledged writes are in the store\.\nAll [1-9]\d* watch events arrived/);
    t.equal(cluster.running().processes.filter(({ restarts }) => restarts > 0).length, 3);
    t.strictSame(
      (await objectKeys()).filter((key) => !before.has(key) && /chaos|write-|pod-|set-/.test(key)),
      [],
    );
  },
);

await t.test(
  'the output of flotilla up reports a killed leader, and flotilla status lists the leader changes',
  async (t) => {
    await t.resolves(untilPrinted(/scheduler-\d was killed \(SIGKILL\)[^]*\nkube-scheduler is led by scheduler-\d/));
    const stdout = await untilStatusShows(/^(?=[^]*\nkube-scheduler +scheduler-)(?=[^]*\nstore \(Raft\) +store-)/);
    t.match(stdout, /\nkube-scheduler +(scheduler-\d) +[\d:]+ \1, [\d:]+ scheduler-\d/);
    t.match(stdout, /\nstore \(Raft\) +(store-\d) +[\d:]+ \1, .*store-\d/);
    const remote = await untilStatusShows(
      /\nkube-controller-manager +controllers-/,
      '--kubeconfig',
      cluster.kubeconfig,
    );
    t.match(remote, /\nkube-controller-manager +(controllers-\d) +[\d:]+ \1, /, 'as on a cluster of machines');
  },
);

await t.test(
  'flotilla status lists user-defined leader elections, and both flotilla status and flotilla up report a disconnected leader before its lease expires',
  async (t) => {
    const spec = { holderIdentity: 'go-1', leaseDurationSeconds: 600, renewTime: microTimestamp(Date.now()) };
    await api.resource(leases).create({
      apiVersion: 'coordination.k8s.io/v1',
      kind: 'Lease',
      metadata: { namespace: 'default', name: 'operator' },
      spec,
    });
    const client = createApiClient({ ...access, transport: 'grpc', grpcEngine: 'builtin' });
    const stop = new AbortController();
    const onStartedLeading = async ({ signal }: { readonly signal: AbortSignal }) => void (await once(signal, 'abort'));
    const running = createLeaderElector({
      client,
      name: 'mine',
      identity: 'me',
      ttlSeconds: 600,
      onStartedLeading,
    }).run(stop.signal);
    await t.resolves(untilStatusShows(/\ndefault\/operator +go-1 [^]*\nmine +me +[\d:]+ me/));
    client.close();
    await t.resolves(untilStatusShows(/! mine has no working leader: me has disconnected[^]*\nmine +nobody/));
    await t.resolves(untilPrinted(/\nmine is led by nobody \(me is disconnected\)/));
    stop.abort();
    await running;
  },
);

await t.test(
  "flotilla chaos store --pause --rounds 2 -o json pauses the store's leader twice and prints a JSON report",
  async (t) => {
    const { code, stdout, stderr } = await (await startChaos('store', '--pause', '--rounds', '2', '-o', 'json')).ended;
    t.equal(code, 0, stderr);
    const report = JSON.parse(stdout) as { readonly timeline: readonly { readonly type: string }[] };
    t.match(report, { ok: true, faults: ['pause'], verification: { ok: true } });
    const round = ['paused', 'took-over', 'resumed', 'recovered'];
    t.strictSame(
      report.timeline.map(({ type }) => type),
      [...round, ...round],
    );
  },
);

await t.test(
  'flotilla chaos partitions the store while a command runs with the variables of flotilla endpoints',
  async (t) => {
    const flags = ['--partition', '--seed', '1', '--report', 'chaos.svg', '-o', 'json'];
    const { code, stdout, stderr } = await (await startChaos(...flags, '--', 'sh', '-c', 'env; exit 3')).ended;
    t.equal(code, 1);
    t.match(JSON.parse(stdout), {
      commandExit: 3,
      verification: { ok: true },
      linearizability: { verdict: 'linearizable' },
      timeline: ['partitioned', 'took-over', 'reconnected', 'recovered'].map((type) => ({ type })),
    });
    const exported = (await cluster.flotilla('endpoints')).stdout.replaceAll("'", '').match(/(?<=^export ).*/gm) ?? [];
    for (const variable of [...exported, `KUBECONFIG=${join(dirname(cluster.kubeconfig), 'private-kubeconfig')}`])
      t.match(stderr, variable);
    t.match(readFileSync(join(cluster.directory, 'chaos.svg'), 'utf8'), /store-\d: partitioned for/);
  },
);

await t.test('a partition ends by itself while flotilla chaos is suspended', async (t) => {
  const run = await startChaos('--partition', '--rounds', '100');
  t.teardown(async () => {
    run.child.kill('SIGKILL');
    await until('the namespace is deleted', async () => !(await hasNamespace()));
  });
  await until('another member leads', () => run.output.stdout.includes('took over'));
  run.child.kill('SIGSTOP');
  const findLeaders = () => Promise.all(etcd.endpoints.map(async (one) => (await etcd.maintenance.status(one)).leader));
  await t.resolves(until('all members follow one leader', async () => new Set(await findLeaders()).size === 1));
});

await t.test('Ctrl-C makes flotilla chaos resume the paused leader and delete its namespace', async (t) => {
  const run = await startChaos('controllers', '--pause', '--rounds', '100');
  const pid = await untilPaused(run);
  run.child.kill('SIGINT');
  const { code, stdout } = await run.ended;
  t.equal(code, 130);
  t.match(stdout, /Interrupted[^]*acknowledged writes are in the store/);
  t.strictSame([isPaused(pid), await hasNamespace()], [false, false]);
});

await t.test(
  'if flotilla chaos is killed with SIGKILL, the leader that it paused is still resumed, and its test namespace is deleted',
  async (t) => {
    const run = await startChaos('scheduler', '--pause', '--rounds', '100');
    const pid = await untilPaused(run);
    run.child.kill('SIGKILL');
    await t.resolves(until('all is undone', async () => !isPaused(pid) && !(await hasNamespace())));
  },
);

await t.test('flotilla chaos exits with 1 if an acknowledged write is missing from the store', async (t) => {
  const run = await startChaos('store');
  const key = `${configMaps.resource.storagePrefix}flotilla-chaos/write-1`;
  await until(
    'the first write is removed',
    async () => (await etcd.kv.deleteRange({ key }).catch(() => ({ deleted: 0 }))).deleted,
    { equals: 1, pauseMs: 10 },
  );
  const { code, stdout } = await run.ended;
  t.equal(code, 1);
  t.match(stdout, 'Acknowledged writes that are not in the store: 1 (write-1)');
  t.notOk(await hasNamespace());
});

await t.test(
  "flotilla chaos sends no signal to a pid in running.json that is not a child of the cluster's supervisor",
  async (t) => {
    const stranger = spawn('sleep', ['600'], unprivilegedUser(flotillaCommand));
    const file = join(dirname(cluster.kubeconfig), 'running.json');
    const [original, running] = [readFileSync(file), cluster.running()];
    t.teardown(() => {
      stranger.kill();
      writeFileSync(file, original);
    });
    const processes = running.processes.map((one) => (one.component === 'store' ? { ...one, pid: stranger.pid } : one));
    writeFileSync(file, JSON.stringify({ ...running, processes }));
    const { code, stdout } = await (await startChaos('store')).ended;
    t.equal(code, 1);
    t.match(stdout, /store-\d is not a process of this cluster/);
    t.equal(stranger.signalCode, null);
  },
);

await t.test('flotilla chaos refuses to run on a cluster that is already degraded', async (t) => {
  cluster.kill('scheduler-1', 'SIGSTOP');
  t.teardown(() => cluster.kill('scheduler-1', 'SIGCONT'));
  const { code, stderr } = await spawnChaos(['store']).ended;
  t.equal(code, 1);
  t.match(stderr, /already degraded, so nothing was done: .*scheduler-1 is paused/);
  t.notOk(await hasNamespace());
});
