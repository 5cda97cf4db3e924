/**
 * End-to-end tests of backups to a directory, of backup hooks, and of restoring a single volume and a whole cluster.
 * They run on a server `a` and a worker `w`. Each scenario starts from the state that the previous one left.
 */
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { configMaps, nodes, pods } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import t, { type Test } from 'tap';
import type { Host } from '../../support/hosts/host.ts';
import { type Hosts, hostsMissing, openHosts } from '../../support/hosts/hosts.ts';
import { makeRepositoryKeyCheap } from '../../support/restic.ts';
import { missingTools } from '../../support/tools.ts';
import { postgresMissing } from '../workloads/postgres.ts';
import { claimManifest, idleWorkload, loggingHooks, readRecipes, writeRecipeImages } from './backup-workloads.ts';
import {
  adminClient,
  eventually,
  isReady,
  printedJoinString,
  startMachine,
  startMachineCluster,
  stateDirectory,
} from '../machines/machines.ts';
import { untilFindings } from '../machines/status.ts';

const password = 'only-servers-know-this';
const skip = hostsMissing() || missingTools('restic', 'sqlite3', 'kubectl') || postgresMissing;

function repositoryFlags({ directory }: Hosts): readonly string[] {
  writeFileSync(join(directory, 'password'), `${password}\n`);
  return ['--repository', join(directory, 'repository'), '--password-file', join(directory, 'password')];
}

const kubectl = (host: Host, ...args: readonly string[]): Promise<string> =>
  host.sh(`kubectl --kubeconfig ${stateDirectory}/kubeconfig "$@"`, ...args);

interface Server {
  readonly host: Host;
  readonly api: ApiClient;
}

/** Waits until the script succeeds in the pod, and returns its output. */
async function inPod({ host, api }: Server, name: string, script: string): Promise<string> {
  let output = '';
  await eventually(`\`${script}\` succeeds in ${name}`, async () => {
    if ((await api.resource(pods).get({ namespace: 'default', name })).status?.phase !== 'Running') return false;
    output = await kubectl(host, 'exec', name, '--', 'sh', '-ec', script);
    return true;
  });
  return output;
}

/**
 * Waits until the latest backup run has the given state. It polls the ConfigMap that `flotilla status` reads, which is
 * cheaper than running the command.
 */
function awaitRunState(api: ApiClient, state: string): Promise<void> {
  return eventually(`the last backup is ${state}`, async () => {
    const { data } = await api.resource(configMaps).get({ namespace: 'kube-system', name: 'flotilla-status' });
    return data?.['backups']?.includes(`"state":"${state}"`) === true;
  });
}

async function apply(host: Host, ...manifests: readonly (object | string)[]): Promise<void> {
  const text = manifests.map((one) => (typeof one === 'string' ? one : JSON.stringify(one))).join('\n---\n');
  await host.sh('printf %s "$1" | flotilla apply -f -', text);
}

async function status(host: Host): Promise<string> {
  return (await host.flotilla('status')).stdout;
}

async function listBackups(host: Host): Promise<readonly { id: string; kind: string; name?: string; run: number }[]> {
  const entries = JSON.parse(await host.sh('flotilla backup list -o json')) as Awaited<ReturnType<typeof listBackups>>;
  return entries.filter((entry) => 'id' in entry);
}

/**
 * Creates a wrapper for restic that hangs when it is called with `word` in its arguments. The wrapper creates the file
 * `marker`, waits until the test deletes that file, and then fails. Returns `marker` and the environment that
 * `withPrependedPath` needs to use the wrapper.
 */
function stallingRestic({ directory }: Hosts, word: string): { env: NodeJS.ProcessEnv; marker: string } {
  const [bin, marker] = [join(directory, `stall-${word}`), join(directory, `stalled-${word}`)];
  mkdirSync(bin);
  const script = `case "$*" in *${word}*) touch ${marker}; while [ -e ${marker} ]; do sleep 0.2; done; exit 1;; esac`;
  writeFileSync(join(bin, 'restic'), `#!/bin/sh\n${script}\nPATH=\${PATH#*:} exec restic "$@"\n`, { mode: 0o755 });
  return { env: { PREPEND: bin }, marker };
}

const withPrependedPath = ['sh', '-c', 'PATH=$PREPEND:$PATH exec "$@"', 'sh', 'flotilla'];

async function testBackups(t: Test): Promise<void> {
  const hosts = await openHosts(t);
  const [a, w] = await Promise.all([hosts.add('a'), hosts.add('w')]);
  const server = startMachine(a, 'init');
  const [archive, flags] = [await writeRecipeImages(hosts.directory), repositoryFlags(hosts)];
  await startMachine(w, 'join', await printedJoinString(server)).ready();
  await a.sh('flotilla image load "$1"', archive);
  const api = await adminClient(hosts, server);
  const onA = { host: a, api };
  const podUid = async (name: string) => (await api.resource(pods).get({ namespace: 'default', name })).metadata.uid;
  const stoppedClaim = claimManifest('stopped', { 'flotilla.dev/backup-stop-pods': 'true' });
  await apply(a, readRecipes(), stoppedClaim, claimManifest('hooked'));
  await apply(a, idleWorkload('hooked', ['hooked'], loggingHooks), idleWorkload('stopped', ['stopped', 'hooked']));
  await inPod(onA, 'stopped-0', 'echo first >/stopped/file; echo first >/hooked/file');
  await inPod(onA, 'postgres-0', "psql -c 'create table rows (n serial)'");
  await inPod(
    onA,
    'postgres-0',
    `printf '%s\\n' 'insert into rows default values \\watch 0.1' | setsid psql >/dev/null 2>&1 &`,
  );
  const countPostgres = "psql -Atc 'select count(*) = max(n), count(*) from rows'";
  const countSqlite = "sqlite3 -cmd '.timeout 60000' /data/app.db 'pragma integrity_check; select count(*) from rows'";
  await inPod(onA, 'app-0', `test -s /data/app.db; ${countSqlite}`);
  const takeHookLog = async (): Promise<string> =>
    inPod(onA, 'hooked-0', 'touch /tmp/hooks; xargs </tmp/hooks; rm /tmp/hooks');

  await t.test(
    'flotilla backup schedule tells the user to keep a copy of the repository password, and no worker can read that password',
    async (t) => {
      t.match((await a.flotilla('backup', 'now')).stderr, /has no backup repository: set one up/);
      t.match(
        await a.sh('flotilla backup schedule --keep 2 "$@"', ...flags),
        /created a new repository[^]*Store the password somewhere else/,
      );
      makeRepositoryKeyCheap(join(hosts.directory, 'repository'), password);
      t.match((await w.flotilla('backup', 'list')).stderr, /this machine is a worker/);
      const stored = await a.sh(
        `. ${stateDirectory}/etcdctl.env; etcdctl get --prefix / --keys-only | grep -i backup | xargs`,
      );
      t.equal(stored, '/flotilla/backups/settings', 'the settings are no object of the API');
      t.equal(
        await w.sh(`find ${stateDirectory} -name ca.key -o -path '*/pki/store/*'`),
        '',
        'a worker has no key for them, and none for the store',
      );
    },
  );

  await t.test(
    'a failing pre-backup hook excludes only the claims of its own pod from the backup, and flotilla status reports it',
    async (t) => {
      await inPod(onA, 'hooked-0', 'touch /tmp/fail');
      const failure =
        /claim default\/hooked was not backed up: the pre-backup hook of pod default\/hooked-0 exited with code 1/;
      t.match(await a.flotilla('backup', 'now', '--expire'), { code: 1, stderr: failure });
      t.equal(await takeHookLog(), 'pre post');
      t.same((await listBackups(a)).map(({ kind, name = kind }) => name).sort(), [
        'cluster',
        'data-app-0',
        'data-postgres-0',
        'images',
      ]);
      t.match(await status(w), failure);
      await inPod(onA, 'hooked-0', 'rm /tmp/fail');
    },
  );

  await t.test(
    'after a backup is killed with SIGKILL, its post-backup hooks still run, the pods that it stopped restart, and the backup is retried',
    async (t) => {
      const { env, marker } = stallingRestic(hosts, 'claim_default_stopped');
      const uid = await podUid('stopped-0');
      const backup = a.start([...withPrependedPath, 'backup', 'now', '--expire'], { env });
      await eventually('the copy has begun', () => Promise.resolve(existsSync(marker)));
      t.notMatch(await a.sh('ps -eww -o args'), password);
      t.notMatch(await kubectl(a, 'get', 'pod', 'stopped-0', '--ignore-not-found'), 'Running', 'the pod is stopped');
      await backup.stop('SIGKILL');
      rmSync(marker);
      await awaitRunState(api, 'interrupted');
      t.match(await status(a), /the last backup failed: it was interrupted on a/);
      t.equal(await takeHookLog(), 'pre post');
      await inPod(onA, 'stopped-0', 'true');
      t.not(await podUid('stopped-0'), uid);

      await a.sh('flotilla backup schedule --interval 1m');
      await awaitRunState(api, 'running');
      await a.sh('flotilla backup schedule --interval 24h');
      await awaitRunState(api, 'finished');
      await untilFindings(a);
      t.match(await status(a), /\nLast backup: \d/);
      t.equal(await takeHookLog(), 'pre post');
    },
  );

  await inPod(onA, 'stopped-0', 'echo second >/stopped/file');
  const sqliteRows = Number((await inPod(onA, 'app-0', countSqlite)).split('\n')[1]);
  const postgresRows = Number((await inPod(onA, 'postgres-0', countPostgres)).split('|')[1]);
  await a.sh('flotilla backup now --expire');
  const backups = await listBackups(a);

  await t.test(
    "backups with --keep 2 retain only the last two runs, and leave no plaintext repository password in any machine's state directory",
    async (t) => {
      t.same(backups.map(({ run }) => run).join(''), `${'3'.repeat(6)}${'4'.repeat(6)}`);
      for (const host of [a, w])
        t.equal(
          await host.sh(
            `grep -rl -D skip --exclude-dir=layers --exclude-dir=nodes ${password} ${stateDirectory} || true`,
          ),
          '',
        );
    },
  );

  await t.test(
    'the backup fails for the claims on an unreachable node, and their older backups are not pruned',
    async (t) => {
      const heal = await w.pause();
      t.match(await a.flotilla('backup', 'now', '--expire'), {
        code: 1,
        stderr: /claim default\/hooked was not backed up: .*can't be reached/,
      });
      await heal();
      const all = await listBackups(a);
      const runsOf = (subject: string) => all.filter(({ kind, name = kind }) => name === subject).map(({ run }) => run);
      t.same({ store: runsOf('cluster'), claim: runsOf('hooked') }, { store: [4, 5], claim: [3, 4] });
      await eventually('the node is Ready', async () => isReady(await api.resource(nodes).get({ name: 'w' })));
    },
  );

  await t.test(
    'flotilla volume restore does not overwrite data without --replace, and restores an older backup into a recreated claim',
    async (t) => {
      t.match(await a.flotilla('volume', 'restore', 'stopped'), { code: 1, stderr: /--replace/ });
      await kubectl(a, 'delete', 'statefulset/stopped', 'pvc/stopped');
      await apply(a, stoppedClaim);
      await a.sh(
        'flotilla volume restore stopped --to w --backup "$1"',
        backups.find(({ name }) => name === 'stopped')?.id ?? '',
      );
      await apply(a, idleWorkload('stopped', ['stopped']));
      t.equal(await inPod(onA, 'stopped-0', 'cat /stopped/file'), 'first');
    },
  );

  await t.test(
    'flotilla restore rebuilds the cluster on a new machine, including the data of PostgreSQL and SQLite',
    async (t) => {
      await Promise.all([a.powerOff(), w.powerOff()]);
      const n = await hosts.add('n');
      const undeclared = startMachine(n, 'restore', ...flags);
      await undeclared.ready();
      t.match(
        undeclared.daemon.output(),
        /claim default\/hooked is on w: if that machine is off, run `flotilla node remove w --yes`/,
      );
      t.match((await n.flotilla('backup', 'now')).stderr, /backups are paused since the restore/);
      const onN = { host: n, api: await adminClient(hosts, undeclared) };
      await eventually(
        'the old nodes are not Ready',
        async () => (await onN.api.resource(nodes).list()).items.filter(isReady).length === 1,
      );
      t.match(await n.flotilla('volume', 'restore', 'hooked'), { code: 1, stderr: /node remove/ });
      await undeclared.daemon.stop();

      const { env, marker } = stallingRestic(hosts, 'claim_default_hooked');
      const interrupted = n.start(
        [...withPrependedPath, 'restore', ...flags, '--old-machines-are-off', '--foreground'],
        {
          env,
        },
      );
      await eventually('the restore has reached a claim', () =>
        Promise.resolve(existsSync(marker) || interrupted.hasExited()),
      );
      t.match(await status(n), /`flotilla restore` has not brought back everything yet/);
      await Promise.all([interrupted.stop(), Promise.resolve().then(() => rmSync(marker))]);

      const repeated = startMachine(n, 'restore', ...flags, '--old-machines-are-off');
      await repeated.ready();
      t.match(repeated.daemon.output(), /The store, the keys, the volumes and the shared images are restored/);
      const [hasNoGaps, count] = (await inPod(onN, 'postgres-0', countPostgres)).split('|');
      t.same([hasNoGaps, postgresRows > 0, Number(count) >= postgresRows], ['t', true, true]);
      t.equal(
        await inPod(onN, 'postgres-0', 'cd $PGDATA; ls ..; ls backup_label*'),
        'pgdata\nbackup_label.old',
        "it has started from the hook's copy",
      );
      const [integrity, rows] = (await inPod(onN, 'app-0', countSqlite)).split('\n');
      t.same([integrity, Number(rows) >= sqliteRows], ['ok', true]);
      await inPod(onN, 'postgres-0', "psql -c 'insert into rows default values'");
      await eventually(
        'the restored SQLite application writes rows',
        async () => Number((await inPod(onN, 'app-0', countSqlite)).split('\n')[1]) > Number(rows),
      );
      t.equal(await inPod(onN, 'stopped-0', 'cat /stopped/file /hooked/file | xargs'), 'second first');
      await untilFindings(n);
    },
  );
}

async function testLostServer(t: Test): Promise<void> {
  const hosts = await openHosts(t);
  const [a, b, c] = (await startMachineCluster(hosts)).servers;
  await a.host.sh('flotilla backup schedule --interval 1m "$@"', ...repositoryFlags(hosts));
  await a.host.powerOff();
  await awaitRunState(await adminClient(hosts, b), 'finished');
  t.match(await listBackups(c.host), { length: 1, 0: { kind: 'cluster' } });
}

void t.test(
  'flotilla backs up a cluster of two machines, and restores single volumes and the whole cluster',
  { skip },
  testBackups,
);
void t.test(
  'exactly one server takes the scheduled backup after the server that configured the schedule is lost',
  { skip: skip || fullSizeOnly.skip },
  testLostServer,
);
