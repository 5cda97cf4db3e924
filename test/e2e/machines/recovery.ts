/**
 * Tests of `flotilla status`, `snapshot`, `backup`, `recover` and `restore` on a cluster of several machines. They
 * replace the cluster that is passed in with a restored one, so the caller cannot use it afterwards.
 */
import { configMaps, nodes, secrets } from '@flotilla/api';
import { type ApiClient, unlessNotFound } from '@flotilla/api-client';
import type { Test } from 'tap';
import {
  type Machine,
  type MachineCluster,
  adminClient,
  eventually,
  isReady,
  describeMembers,
  printedJoinString,
  startMachine,
  stateDirectory,
} from './machines.ts';

const at = (name: string) => ({ namespace: 'default', name });
const password = Buffer.from('only the cluster knows this').toString('base64');

async function mark(api: ApiClient, name: string): Promise<number> {
  const { metadata } = await api
    .resource(configMaps)
    .create({ apiVersion: 'v1', kind: 'ConfigMap', metadata: at(name) });
  return Number(metadata.resourceVersion);
}

async function has(api: ApiClient, name: string): Promise<boolean> {
  return (await unlessNotFound(api.resource(configMaps).get(at(name)))) !== undefined;
}

function statusShows({ host }: Pick<Machine, 'host'>, pattern: RegExp, ...flags: readonly string[]): Promise<void> {
  return eventually(`the status on ${host.name} shows ${pattern}`, async () =>
    pattern.test((await host.flotilla('status', ...flags)).stdout),
  );
}

function clusterId({ host }: Machine): Promise<string> {
  return host.sh(`. ${stateDirectory}/etcdctl.env; etcdctl endpoint status -w fields | grep ClusterID`);
}

/**
 * Waits until the node is connected to the cluster that `api` belongs to. It deletes an annotation that the node's
 * agent maintains, and waits for the agent to restore it.
 */
async function reportsTo(api: ApiClient, name: string): Promise<void> {
  const patch = {
    type: 'application/merge-patch+json',
    body: { metadata: { annotations: { 'flotilla.dev/certificates-expire': null } } },
  } as const;
  await api.resource(nodes).patch({ name }, patch);
  await eventually(`${name} reports to the cluster`, async () => {
    const node = await api.resource(nodes).get({ name });
    return isReady(node) && 'flotilla.dev/certificates-expire' in (node.metadata.annotations ?? {});
  });
}

export async function testRecovery(t: Test, { hosts, servers, worker, api }: MachineCluster): Promise<void> {
  const [a, b, c] = servers;
  const backup = `${hosts.directory}/backup.tar.age`;
  const withPassphrase = (passphrase: string) => ({ input: `${passphrase}\n` });

  await t.test('flotilla status works on servers, on workers, and with only a kubeconfig', async (t) => {
    const whole =
      /^All is well[^]*(voter +(leader|follower) +0\n[^]*){3}w +\S+ +worker +Ready +v1\S+ +\d{4}-[^]*failure of 1 server/;
    await statusShows(worker, whole);
    t.match(
      (await b.host.flotilla('status')).stdout,
      /voter +leader[^]*PROCESS[^]*\nstore +ready[^]*Last backup: none/,
    );
    t.match((await a.host.flotilla('status', '--kubeconfig', `${stateDirectory}/kubeconfig`)).stdout, /MEMBER[^]*NODE/);
  });

  await t.test(
    'servers take snapshots of the store on a schedule, and delete those that exceed the retention count',
    async (t) => {
      t.match(
        (await a.host.flotilla('snapshot', 'schedule', '--interval', '5s')).stderr,
        /neither 0 nor a duration of 1m/,
      );
      const list = (): Promise<string> => a.host.sh('flotilla snapshot list');
      await eventually('a snapshot is taken', async () => /Z\.db/.test(await list()));
      await a.host.sh(
        `cd ${stateDirectory}/snapshots; for year in 2001 2999; do echo old >$year-01-01T00-00-00Z.db; done`,
      );
      t.match(await a.host.sh('flotilla snapshot schedule --retention 1'), /every 6h, and keeps 1/);
      await eventually('the one from the future is removed', async () => !(await list()).includes('2999-'));
      t.match(await list(), '2001-', 'one more is kept, because the clock seems to have jumped');
    },
  );

  await t.test('flotilla backup requires a passphrase and writes an encrypted file', async (t) => {
    await api
      .resource(secrets)
      .create({ apiVersion: 'v1', kind: 'Secret', metadata: at('password'), data: { password } });
    t.match((await worker.host.flotilla('backup', backup)).stderr, /this machine is a worker/);
    t.match((await b.host.run(['flotilla', 'backup', backup], withPassphrase(''))).stderr, /a passphrase is needed/);
    t.match(await b.host.run(['flotilla', 'backup', backup], withPassphrase('secret')), { code: 0 });
    t.match(
      await b.host.sh('head -n 2 "$1"; grep -c -e PRIVATE -e registry "$1" || true', backup),
      /^age-encryption.org\/v1\n-> scrypt .*\n0$/,
    );
    t.match((await b.host.flotilla('status')).stdout, /Last backup: \d{4}-/);
  });

  const [firstId, lastRevision] = [await clusterId(a), await mark(api, 'after-the-backup')];

  await t.test(
    'after the store loses its quorum, flotilla recover turns one server into a new cluster, which the other servers cannot rejoin',
    async (t) => {
      t.match((await a.host.flotilla('recover', '--foreground')).stderr, /the cluster serves at/);
      await eventually('a has the write', async () =>
        /after-the-backup/.test(
          await a.host.sh(
            `. ${stateDirectory}/etcdctl.env; etcdctl get --consistency=s --keys-only --prefix /registry/configmaps/default`,
          ),
        ),
      );
      await Promise.all([b.host.powerOff(), c.host.powerOff()]);
      await statusShows(a, /^! the store has lost its quorum \(1 of 3 voters answer\)\n.*flotilla recover/m);

      const recover = a.host.start(['flotilla', 'recover', '--foreground']);
      const [, keptIn = ''] = await recover.printed(/revocations included[^]*Its old data is in (\S+)\.\n/);
      t.match(await a.host.sh('ls "$1"', keptIn), /log/);
      t.same(await describeMembers(a), ['a voter']);
      t.not(await clusterId(a), firstId);
      const recovered = await adminClient(hosts, a);
      t.ok(await has(recovered, 'after-the-backup'));
      t.ok((await mark(recovered, 'recovered')) > lastRevision + 1e9);
      await reportsTo(recovered, 'w');

      await Promise.all([b, c].map(async (old) => (await old.host.powerOn(), old.start())));
      await Promise.all([b.ready(), c.ready()]);
      const old = await adminClient(hosts, b);
      await eventually('the old servers have a quorum', async () => (await mark(old, 'in-the-old-cluster')) > 0);
      t.notOk(await has(recovered, 'in-the-old-cluster'));
      t.notOk(await has(old, 'recovered'));
      t.same(await describeMembers(a), ['a voter']);

      await a.host.powerOff();
      await worker.daemon.stop();
      worker.start();
      const readiness = await worker.host.run(['curl', '-sk', '--max-time', '4', 'https://127.0.0.1:6444/readyz']);
      t.equal(readiness.stdout, '', 'a worker does not go back to the old cluster, even if the new one is gone');
      await statusShows(worker, /no API server is ready/);
      await Promise.all([b.host.powerOff(), c.host.powerOff()]);
    },
  );

  await t.test('flotilla restore rebuilds the cluster on a new machine from a backup file', async (t) => {
    const host = await hosts.add('new');
    const restore = (file: string, passphrase: string) =>
      host.run(['flotilla', 'restore', file, '--foreground'], withPassphrase(passphrase));
    t.match((await restore(backup, 'wrong')).stderr, /the passphrase does not open/);
    await host.sh('head -c -100 "$1" >/run/cut; echo secret >/run/passphrase', backup);
    t.match((await restore('/run/cut', 'secret')).stderr, /is damaged/);
    t.equal(await host.sh('ls -d /var/lib/flotilla* 2>/dev/null || true'), '', 'nothing is left');

    const restored = startMachine(host, 'restore', backup, '--passphrase-file=/run/passphrase', '--node-name=a');
    await restored.daemon.printed(
      /All changes after \d{4}-\S+ are lost, revocations included[^]*A backup has no images/,
    );
    const joinString = await printedJoinString(restored);
    const api = await adminClient(hosts, restored);
    t.same((await api.resource(secrets).get(at('password'))).data, { password });
    t.notOk(await has(api, 'after-the-backup'));
    t.not(await clusterId(restored), firstId);
    await statusShows(restored, /^! node b .*\n.*`flotilla node remove b`/m);

    await worker.daemon.stop();
    await startMachine(worker.host, 'join', joinString).ready();
    await reportsTo(api, 'w');

    await restored.daemon.stop();
    restored.start();
    await restored.daemon.printed(/keeps its present data[^]*This machine is server a/);
  });
}
