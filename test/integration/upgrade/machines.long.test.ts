/**
 * Tests the rolling upgrade that docs/guides/upgrading.md describes, from an earlier build to this one, on three
 * servers under systemd. Clients write to every API server and send requests to every machine's LoadBalancer port
 * meanwhile. `LOGS=DIRECTORY` keeps the machines' logs.
 */
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { configMaps } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { timeoutSignal } from '@flotilla/base';
import { extendWaits, until } from '@flotilla/base/test/support/until';
import type { RunningCluster } from '@flotilla/cluster';
import t, { type Test } from 'tap';
import { startHttpLoad } from '../../e2e/machines/http-load.ts';
import { adminClient, describeMembers, eventually, stateDirectory } from '../../e2e/machines/machines.ts';
import { kubectlOn, webPort } from '../../e2e/machines/web-workload.ts';
import { missingTools } from '../../support/tools.ts';
import { postgresMissing, writePostgresArchive } from '../../e2e/workloads/postgres.ts';
import { sourceFile } from '../../support/hosts/commands.ts';
import type { Host } from '../../support/hosts/host.ts';
import { type Hosts, hostsMissing, openHosts } from '../../support/hosts/hosts.ts';
import { installBuild, installedCommand, prepareBuilds, historyMissing, type FormatCommit } from './builds.ts';
import { startWorkload } from './workload.ts';

const skip =
  historyMissing() || hostsMissing() || postgresMissing || missingTools('systemd-analyze', 'curl', 'etcdctl');

// Allow longer waits, because the first start of each build is slow: its compiled code is not cached yet.
extendWaits(300_000);

/** Boots a host with systemd and with `build` as its `flotilla` command. The host's `sh` runs in the namespaces of systemd. */
async function bootServer(hosts: Hosts, name: string, build: string): Promise<Host> {
  const host = await hosts.add(name);
  await installBuild(host, build);
  await host.sh('ln -sfn "$1" "$(command -v flotilla)"', installedCommand);
  const [, pid = ''] = await host.start(['sh', sourceFile('systemd.sh')]).printed(/^systemd is process (\d+)$/m);
  return {
    ...host,
    sh: (...args) => host.sh('pid=$1 script=$2; shift 2; nsenter -t $pid -a sh -ec "$script" sh "$@"', pid, ...args),
  };
}

/** Installs a build on a server and restarts Flotilla. Returns a function that waits until all of its processes are ready. */
async function switchBuild(server: Host, build: string): Promise<() => Promise<void>> {
  const readRunning = (): RunningCluster =>
    JSON.parse(readFileSync(server.path(`${stateDirectory}/running.json`), 'utf8')) as RunningCluster;
  const before = readRunning().identity;
  await installBuild(server, build);
  await server.sh('systemctl restart flotilla');
  return () =>
    eventually(`Flotilla is ready again on ${server.name}`, async () => {
      const { identity, ready, processes } = readRunning();
      return identity !== before && ready && processes.every(({ state }) => state === 'ready');
    });
}

/**
 * Waits until `flotilla status` finds no problem, as docs/guides/upgrading.md advises before the next machine is
 * upgraded.
 * @param expected matches the findings that may remain
 */
async function untilStatusIsClean(t: Test, server: Host, expected = /^$/): Promise<void> {
  const isClean = async (): Promise<boolean> => {
    const status = await server.sh('flotilla status 2>&1 || true');
    // Ignore findings about a lack of CPU time. They depend on the machine that runs the test, and say nothing about
    // the upgrade.
    const findings = status
      .split('\n')
      .filter((line) => /^[!?] /.test(line) && !line.includes('starved of CPU') && !expected.test(line));
    for (const finding of findings) t.comment(finding);
    return status.includes('MEMBER') && findings.length === 0;
  };
  await until(`flotilla status finds no problem on ${server.name}`, isClean, { pauseMs: 5_000 });
}

/** Creates ConfigMaps through each client until it is stopped. A write may fail while its server restarts, and is then not counted. */
function startWriters(clients: readonly ApiClient[]) {
  const acknowledged = clients.map((): string[] => []);
  let isStopped = false;
  const writers = clients.map(async (client, index) => {
    for (let count = 0; !isStopped; count++) {
      const metadata = { namespace: 'default', name: `write-${index}-${count}` };
      const object = { apiVersion: 'v1', kind: 'ConfigMap', metadata } as const;
      const [write] = await Promise.allSettled([
        client.resource(configMaps).create(object, { signal: timeoutSignal(30_000) }),
      ]);
      if (write.status === 'fulfilled') acknowledged[index]?.push(metadata.name);
      await sleep(300);
    }
  });
  return {
    acknowledged: () => acknowledged.flat(),
    async untilEachHasWritten(): Promise<void> {
      const before = acknowledged.map(({ length }) => length);
      await until('each API server acknowledges a write', () =>
        acknowledged.every(({ length }, i) => length > (before[i] ?? 0)),
      );
    },
    async stop(): Promise<void> {
      isStopped = true;
      await Promise.all(writers);
    },
  };
}

async function startServers(t: Test, commit: FormatCommit) {
  const builds = await prepareBuilds(t, commit);
  const hosts = await openHosts(t);
  const boot = (name: string): Promise<Host> => bootServer(hosts, name, builds.earlier);
  const servers = await Promise.all([boot('a'), boot('b'), boot('c')]);
  const [first, ...others] = servers;
  const saveLogs = `[ -z "$1" ] || { mkdir -p "$1"; cp -R ${stateDirectory}/logs "$1/$(hostname)"; }`;
  t.teardown(async () => void (await Promise.all(servers.map((one) => one.sh(saveLogs, process.env['LOGS'] ?? '')))));
  await first.sh('flotilla init');
  for (const server of others)
    await server.sh('flotilla join "$1"', await first.sh('flotilla token create --role server'));
  await first.sh('flotilla image load "$1"', await writePostgresArchive(hosts.directory));
  const kubectl = kubectlOn(first, 'default');
  const ledger = `${hosts.directory}/ledger`;
  const workload = await startWorkload(kubectl, { path: ledger, pathOnNodes: ledger });
  return { builds, hosts, servers, kubectl, workload };
}

void t.test(
  'three machines are upgraded one at a time under load, lose no data and restart no pod',
  { skip },
  async (t) => {
    const { builds, hosts, servers, kubectl, workload } = await startServers(t, 'd5fafbd2');
    const [first] = servers;
    const addresses = servers.map(({ address }) => address);
    for (const address of addresses) {
      const request = () => hosts.outside.sh(`curl -sSf --max-time 5 http://${address}:${webPort}`);
      await eventually(`the LoadBalancer answers at ${address}`, async () => (await request()).startsWith('web-'));
    }
    const connect = (host: Host): Promise<ApiClient> => adminClient(hosts, { host });
    const clients = await Promise.all([connect(first), connect(servers[1]), connect(servers[2])]);
    const writers = startWriters(clients);
    t.teardown(writers.stop);

    const load = startHttpLoad(hosts, { addresses, intervalMs: 250, timeoutMs: 60_000 });
    try {
      for (const server of servers) {
        const untilReady = await switchBuild(server, builds.current);
        await untilReady();
        await untilStatusIsClean(t, server, server === servers.at(-1) ? undefined : /offers no WireGuard tunnel/);
        // The cluster must work while its machines run different builds.
        await writers.untilEachHasWritten();
        await workload.exercise();
      }
    } finally {
      await load.stop();
    }
    t.strictSame(load.failures, [], `all ${load.requests()} requests to the LoadBalancer were answered`);
    t.notMatch(await first.sh('ip -brief link'), 'flotilla-vxlan', 'the cluster has switched to WireGuard');
    await workload.check(t, { restarts: 0 });
    const acknowledged = writers.acknowledged();
    const stored = new Set((await kubectl('get', 'configmaps', '-o', 'name')).split('\n'));
    const lost = acknowledged.filter((name) => !stored.has(`configmap/${name}`));
    t.strictSame(lost, [], `the cluster has all ${acknowledged.length} acknowledged writes`);
    t.strictSame(await describeMembers({ host: first }), ['a voter', 'b voter', 'c voter']);
  },
);

for (const commit of ['3678cf01', 'b6810ad7'] as const)
  void t.test(
    `a server refuses to run beside ${commit}, and upgrading all at once loses nothing`,
    { skip },
    async (t) => {
      const { builds, servers, workload } = await startServers(t, commit);
      const [first, ...others] = servers;
      await first.sh('systemctl stop flotilla');
      const listState = () =>
        first.sh(`cd ${stateDirectory}; find . -maxdepth 1; find store/ brain/ -type f -exec cksum {} + 2>&1 || true`);
      const before = await listState();
      await installBuild(first, builds.current);
      t.match(await first.sh('flotilla resume 2>&1 || true'), 'Flotilla 0.1.0 or older runs on');
      t.equal(await listState(), before, 'nothing was changed');

      for (const server of others) await server.sh('systemctl stop flotilla');
      for (const server of others) await installBuild(server, builds.current);
      for (const server of servers) await server.sh('systemctl start flotilla');
      await untilStatusIsClean(t, first);
      await workload.check(t, { restarts: 0 });
      t.strictSame(await describeMembers({ host: first }), ['a voter', 'b voter', 'c voter']);
    },
  );
