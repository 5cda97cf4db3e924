/**
 * Tests snapshots, `flotilla recover`, and backing up to a file and restoring from it, on a real server. The subtests
 * run in order, and each starts from the state that the previous one left.
 */
import { onOwnSystem } from '../support/own-system.ts';
import { existsSync, mkdirSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { addressSettings, configMaps, nodes } from '@flotilla/api';
import { create } from '@flotilla/api-client/test/support/objects';
import { readRecords } from '@flotilla/backup/schedule';
import { installRestic } from '@flotilla/backup/test/support/restic';
import { addClaim } from '@flotilla/backup/test/support/volumes';
import { rememberApiServers } from '@flotilla/cluster';
import { describeFailure } from '@flotilla/base/test/support/bench';
import t from 'tap';
import { setUpMachine } from '../../dist/index.js';
import {
  changeBackupSchedule,
  listSnapshots,
  recoverCluster,
  restoreCluster,
  takeBackup,
  takeSnapshot,
} from '../../dist/maintenance/index.js';
import { ownGeneration } from '../../dist/trust/generation.js';
import { merge } from '../support/bench.ts';
import { createMachine, founder } from '../support/machine.ts';

const file = '/run/cluster.backup';
const passphrase = (): Promise<string> => Promise.resolve('correct horse');
const addNote = (name: string) => create(founder().api, configMaps, { metadata: { namespace: 'default', name } });
const notes = async () =>
  (await founder().api.resource(configMaps).list({ namespace: 'default' })).items.map(({ metadata }) => metadata.name);
const nodeUid = async () => (await founder().api.resource(nodes).get({ name: 'one' })).metadata.uid;

await t.test(
  'a server can be recovered from its data or a snapshot, and restored from a backup file',
  { ...onOwnSystem, timeout: 600_000 },
  async (t) => {
    const { env, access } = installRestic(t);
    const [one, restored] = [createMachine(t, 'one', env), createMachine(t, 'restored')];
    const flags = { nodeName: 'one', address: '192.0.2.1' };
    await setUpMachine({ type: 'init', ...flags, podCidr: '10.50.0.0/16', tlsSans: ['old.example'] }, one);
    await changeBackupSchedule({ access, interval: '1h', keep: 2 }, one);
    await addNote('first');
    const [snapshot, firstUid] = [await takeSnapshot(one), await nodeUid()];
    await addNote('second');
    one.said();

    await t.test(
      'flotilla recover fails before it stops any process if the cluster is still serving or the snapshot is corrupt',
      async (t) => {
        t.equal(
          await describeFailure(recoverCluster({ snapshot: undefined, force: false }, one)),
          'PREFLIGHT_FAILED: the cluster serves at 192.0.2.1:6443, so it has a quorum: use `flotilla node remove` for a dead server, or give --force',
        );
        writeFileSync('/run/damaged.db', 'no snapshot');
        t.match(
          await describeFailure(recoverCluster({ snapshot: '/run/damaged.db', force: true }, one)),
          /^SNAPSHOT_DAMAGED/,
        );
        const service = { ...one.service, problems: () => ['no systemd'] };
        t.equal(
          await describeFailure(recoverCluster({ snapshot, force: true }, { ...one, service })),
          'PREFLIGHT_FAILED: no systemd',
        );
        t.strictSame([one.said(), listSnapshots(one.state.snapshots).map((one) => one.file)], [[], [snapshot]]);
      },
    );

    await t.test(
      "recover creates a new store with a new CA from the server's data, and keeps the old data directory",
      async (t) => {
        const readAuthority = () => readFileSync(`${one.state.storePki}/ca.crt`, 'utf8');
        const before = readAuthority();
        rememberApiServers(one.state.apiServers, ['192.0.2.2:6443']);
        mkdirSync('/var/lib/one/store/one/reserve', { recursive: true });
        const { revision, keptIn } = await recoverCluster({ snapshot: undefined, force: true }, one);
        t.notOk(existsSync(`${keptIn}/reserve`), 'the old data keeps no spare segments');
        t.strictSame(one.said(), [
          'stopping Flotilla on this machine; its pods keep running',
          `made a new store of revision ${revision}, with this server as its only member`,
          'node one is Ready',
        ]);
        const kept = `one.before-${ownGeneration(one.state)}`;
        t.strictSame([keptIn, readdirSync('/var/lib/one/store').sort()], [`/var/lib/one/store/${kept}`, ['one', kept]]);
        t.strictSame(await notes(), ['first', 'second']);
        t.ok(
          (await founder().etcd.kv.range({ key: '/' })).header.revision >= revision + 1e9,
          'no client sees a revision twice',
        );
        t.not(readAuthority(), before);
        t.notOk(existsSync(one.state.apiServers));
      },
    );

    await t.test(
      "takeBackup publishes the backup's time in the cluster status, and leaves no unencrypted copy behind",
      async (t) => {
        await founder()
          .api.resource(configMaps)
          .patch(addressSettings, merge({ data: { loadBalancers: 'cluster' } }));
        await addClaim(founder().api, 'nfs', { node: 'one', isExternal: true });
        await addClaim(founder().api, 'elsewhere', { node: 'gone' });
        await takeBackup(file, passphrase, one);
        t.match(one.said().join('\n'), /^took a snapshot of revision \d+; encrypting it with the cluster's keys$/);
        t.strictSame(
          readdirSync(one.state.snapshots).filter((name) => !name.endsWith('.db') && name !== '.marked'),
          [],
        );
        t.notMatch(readFileSync(file, 'latin1'), /PRIVATE KEY/);
        const { data } = await founder()
          .api.resource(configMaps)
          .get({ namespace: 'kube-system', name: 'flotilla-status' });
        t.match(data?.['lastBackup'], /^20\d\d-.*Z$/);
      },
    );

    await t.test('recover fails on a server that has lost its data, unless it is given a snapshot', async (t) => {
      await one.service.remove();
      t.ok(existsSync(await takeSnapshot(one)), 'a stopped server takes a snapshot from its files');
      rmSync('/var/lib/one/store/one', { recursive: true });
      t.match(
        await describeFailure(recoverCluster({ snapshot: undefined, force: false }, one)),
        /^NO_DATA: this server's data can't be read \(ENOENT.*\): recover on another server, or pass --snapshot .* Flotilla is stopped here$/,
      );
      t.equal((await recoverCluster({ snapshot, force: false }, one)).keptIn, undefined);
      t.strictSame(await notes(), ['first']);
    });

    await t.test(
      "restoring a backup file replaces the node of the same name, uses the backup's settings, and pauses scheduled backups",
      async (t) => {
        const request = { ...flags, file, passphrase, tlsSans: ['new.example'] };
        t.equal(
          await describeFailure(restoreCluster(request, one)),
          'PREFLIGHT_FAILED: this machine is part of a cluster: `flotilla leave` first, or go back to a snapshot with `flotilla recover --snapshot FILE`',
        );
        await one.service.remove();
        const service = { ...restored.service, problems: () => ['no systemd'] };
        t.equal(
          await describeFailure(restoreCluster(request, { ...restored, service })),
          'PREFLIGHT_FAILED: no systemd',
        );
        t.strictSame(restored.said(), []);
        const { record, backup } = await restoreCluster(request, restored);
        t.strictSame([record.settings.podCidr, record.tlsSans], ['10.50.0.0/16', ['old.example', 'new.example']]);
        const said = restored.said();
        t.match(
          said.filter((line) => /^claim |^$/.test(line)).join('\n'),
          /^claim default\/nfs awaits its data: .*volume reset.*$/,
        );
        t.match(said, [
          'decrypting /run/cluster.backup',
          'using the address',
          new RegExp(`^restored revision 1\\d{9} of ${backup?.takenAt}$`),
          'scheduled backups are paused; `flotilla backup schedule` says how to resume them',
          'node one is Ready',
        ]);
        t.strictSame(await notes(), ['first', 'second']);
        t.not(await nodeUid(), firstUid);
        t.equal(
          (await founder().api.resource(configMaps).get(addressSettings)).data?.['loadBalancers'],
          'cluster',
          'a restore publishes nothing',
        );
        t.hasStrict((await readRecords(founder().etcd, restored)).settings, {
          interval: '1h',
          keep: 2,
          isPaused: true,
        });
        t.notOk(existsSync('/var/lib/restored.restoring'));
      },
    );

    await t.test("repeating a restore from the same backup file keeps the cluster's current data", async (t) => {
      await addNote('third');
      t.equal((await restoreCluster({ file, passphrase }, restored)).backup, undefined);
      t.strictSame(restored.said(), [
        'this machine has been restored from that backup before, and keeps its present data',
        'resuming server one',
      ]);
      t.strictSame(await notes(), ['first', 'second', 'third']);
    });

    await t.test(
      'changeBackupSchedule resumes paused backups only if it is given a new interval or repository',
      async (t) => {
        const change = async (fields: object) =>
          (await changeBackupSchedule({ access: undefined, interval: undefined, keep: undefined, ...fields }, restored))
            .isPaused;
        t.strictSame([await change({ keep: 3 }), await change({ interval: '2h' })], [true, false]);
      },
    );
  },
);
