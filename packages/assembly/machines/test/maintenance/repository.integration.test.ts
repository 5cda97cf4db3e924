/**
 * Tests shared images, backups to a restic repository, and the restore from it on another machine. The subtests run in
 * order, and each starts from the state that the previous one left.
 */
import { onOwnSystem } from '../support/own-system.ts';
import { existsSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:https';
import { buffer } from 'node:stream/consumers';
import { configMaps, directoriesAnnotation, nodes, persistentVolumes, secrets } from '@flotilla/api';
import { describeSubject } from '@flotilla/backup';
import { readRecords } from '@flotilla/backup/schedule';
import { installRestic } from '@flotilla/backup/test/support/restic';
import { addClaim, answerVolumeCall, directoryName } from '@flotilla/backup/test/support/volumes';
import { requestCertificate, servingCertificate } from '@flotilla/kubelet';
import { describeFailure } from '@flotilla/base/test/support/bench';
import { sh } from '@flotilla/linux/test/support/own-machine';
import { sharedImagesMap } from '@flotilla/oci';
import { packTar, writeImageArchive } from '@flotilla/oci/test/support/image-bench';
import t, { type Test } from 'tap';
import { withNodeClient } from '../../dist/clients/clients.js';
import { requireRecord } from '../../dist/context.js';
import { listSharedImages, setUpMachine, shareImages, unshareImages } from '../../dist/index.js';
import {
  backUpNow,
  cancelBackup,
  changeBackupSchedule,
  listBackups,
  machineStatus,
  removeBackupSchedule,
  restoreClaim,
  restoreFromRepository,
  restoreNamespace,
} from '../../dist/maintenance/index.js';
import { checkBackupRepository } from '../../dist/maintenance/repository-status.js';
import { contextAt, merge, setReady, signal } from '../support/bench.ts';
import { type TestMachine, createMachine, founder, kubelets } from '../support/machine.ts';

const secret = {
  apiVersion: 'v1',
  kind: 'Secret',
  metadata: { namespace: 'default', name: 'key' },
  data: { a: 'YQ==' },
} as const;
const rows = Buffer.alloc(2048, 'rows');

/**
 * Starts a fake kubelet for a machine, which serves the volume operations.
 * @param archives the contents of the node's volumes as archives, keyed by directory name
 */
async function serveKubelet(t: Test, machine: TestMachine, archives: Map<string, Buffer>): Promise<void> {
  const record = requireRecord(machine.state);
  const { address = '', kubeletPort } = kubelets[record.nodeName] ?? {};
  const wanted = servingCertificate({ nodeName: record.nodeName, directory: '' }, [address]);
  const { certificate: cert, key } = await withNodeClient(machine, record, (api) =>
    requestCertificate(api, wanted, signal),
  );
  const server = createServer({ cert, key }, (request, response) => {
    void buffer(request).then((body) => response.end(answerVolumeCall(archives, request.url ?? '', body)));
  }).listen(kubeletPort);
  t.teardown(() => server.close().closeAllConnections());
}

await t.test(
  'a cluster can be backed up to a restic repository and restored from it on another machine',
  { ...onOwnSystem, timeout: 600_000 },
  async (t) => {
    const { env, access: elsewhere } = installRestic(t);
    const access = { ...elsewhere, location: '/var/lib/repository' };
    const [one, two] = [createMachine(t, 'one', env), createMachine(t, 'two', env)];
    await setUpMachine({ type: 'init', nodeName: 'one', address: '192.0.2.1', tlsSans: ['old.example'] }, one);
    const [onOne, onTwo] = [new Map<string, Buffer>(), new Map<string, Buffer>()];
    await serveKubelet(t, one, onOne);
    const schedule = (fields: object) =>
      changeBackupSchedule({ access: undefined, interval: undefined, keep: undefined, ...fields }, one);
    const asked: (readonly string[])[] = [];
    const askIfOff = (names: readonly string[]) => Promise.resolve(asked.push(names) < 0);
    const request = {
      access,
      backup: undefined,
      areOldMachinesOff: false,
      askIfOff,
      nodeName: 'two',
      address: '192.0.2.1',
    };
    one.said();

    await t.test('images loaded with shareImages stay in the shared image list until they are removed', async (t) => {
      t.strictSame(await listSharedImages(one), []);
      for (const name of ['app', 'tool']) {
        await writeImageArchive('/run/image.tar', [
          { name: `example.com/${name}:1`, layers: [await packTar([{ name, text: name }])] },
        ]);
        t.strictSame(await shareImages(one, '/run/image.tar'), [`example.com/${name}:1`]);
      }
      t.equal((await listSharedImages(one)).length, 2);
      await unshareImages(one, ['example.com/tool:1']);
      t.strictSame(
        (await listSharedImages(one)).map(({ name }) => name),
        ['example.com/app:1'],
      );
      t.strictSame(one.said(), []);
    });

    await t.test(
      'a backup schedule requires a repository, which is only created if its parent directory exists',
      async (t) => {
        const none =
          'NO_REPOSITORY: this cluster has no backup repository: set one up with `flotilla backup schedule --repository REPO --password-file FILE`';
        for (const fields of [{}, { keep: 2 }]) t.equal(await describeFailure(schedule(fields)), none);
        t.match(await describeFailure(schedule({ access, keep: 0 })), /^INVALID_SCHEDULE/);
        t.equal(
          await describeFailure(schedule({ access: { ...access, location: '/run/disk/backups' } })),
          'REPOSITORY_MISSING: /run/disk does not exist: mount the disk for the backups there, or create the directory',
        );
        await schedule({ access: elsewhere });
        t.strictSame(one.said(), ['created a new repository']);
        await removeBackupSchedule(one, () => Promise.resolve());
        t.equal(await describeFailure(schedule({})), none);
        t.strictSame([(await checkBackupRepository(one, 600_000)).findings, await cancelBackup(one)], [[], false]);
        t.hasStrict(await schedule({ access }), { access, interval: '24h', keep: 7, isPaused: false });
        t.strictSame(one.said(), [
          'created a new repository',
          "warning: /var/lib/repository is on the same disk as the cluster's data, so a failure of that disk destroys the backups too",
        ]);
      },
    );

    await t.test(
      'changeBackupSchedule preserves the other settings, and refuses to recreate a repository that has gone missing',
      async (t) => {
        const first = await schedule({ interval: '1h' });
        t.strictSame(await schedule({ keep: 3 }), { ...first, keep: 3 });
        t.strictSame(await schedule({ access }), { ...first, keep: 3 });
        renameSync(access.location, '/var/lib/unmounted');
        t.equal(
          await describeFailure(schedule({ access })),
          "REPOSITORY_MISSING: the cluster's repository is not there: this machine has no repository in /var/lib/repository: check that its disk is mounted here. If it is lost for good, run `flotilla backup schedule --off`, and then this command again",
        );
        renameSync('/var/lib/unmounted', access.location);
        writeFileSync(`${access.location}/fail-cat`, 'wrong password');
        t.match(await describeFailure(schedule({ access })), /^WRONG_PASSWORD/);
        rmSync(`${access.location}/fail-cat`);
      },
    );

    await t.test('status checks that the repository can be opened, unless no backup is scheduled', async (t) => {
      const check = () => checkBackupRepository(one, 600_000);
      t.match(await check(), { findings: { length: 0 }, checked: ['access to the backup repository'] });
      writeFileSync(`${access.location}/fail-cat`, 'disk error');
      t.match((await check()).findings, [
        {
          code: 'backup-failing',
          subject: 'node/one',
          cause: /^one can't use .*disk error/,
          remedy: 'flotilla backup now',
        },
      ]);
      await schedule({ interval: '0' });
      t.match(await check(), { findings: { length: 0 }, skipped: ['no backup is scheduled'] });
      rmSync(`${access.location}/fail-cat`);
      await schedule({ interval: '1h' });
    });

    await t.test("status reports a repository's disk that is full, but not one that is nearly full", async (t) => {
      const findingsOnDiskOf = async (size: string) => {
        sh(`cp ${access.location}/config /run; mount -t tmpfs -o size=${size} none ${access.location}`);
        sh(`cp /run/config ${access.location}`);
        const { findings } = await checkBackupRepository(one, 600_000);
        sh(`umount ${access.location}`);
        return findings.map(({ code, cause }) => `${code}: ${cause}`);
      };
      t.match(
        (await findingsOnDiskOf('1m')).join('\n'),
        /^backup-failing: one can't use the backup repository: the disk of one at \/var\/lib\/repository is full.*$/,
      );
      t.strictSame(await findingsOnDiskOf('40m'), []);
      t.ok((await machineStatus(one, 600_000)).checked?.includes('access to the backup repository (not its data)'));
    });

    await t.test('a backup in the repository contains the claims, the shared images and the store', async (t) => {
      const { api } = founder();
      await api.resource(secrets).create(secret);
      await addClaim(api, 'db', { node: 'one' });
      await addClaim(api, 'each', { node: 'one', isPerNode: true });
      await addClaim(api, 'lost', { node: 'gone' });
      await addClaim(api, 'nfs', { node: 'one', isExternal: true });
      for (const claim of ['db', 'each']) onOne.set(directoryName(claim), rows);
      t.match((await backUpNow(one)).failures, [
        /^claim default\/lost was not backed up: .* is stranded/,
        /^claim default\/nfs was not backed up/,
      ]);
      const subjects = ['the store and the keys', 'the shared images', 'claim default/db', 'claim default/each on one'];
      const outsider = { ...contextAt('/absent'), env };
      for (const given of [undefined, access])
        t.strictSame(
          (await listBackups(given, given ? outsider : one)).backups.map(({ subject }) => describeSubject(subject)),
          subjects,
        );
      await schedule({ keep: 4 });
      t.equal(
        (await readRecords(founder().etcd, one)).history.lastRun?.state,
        'finished',
        'a change of the schedule keeps the history',
      );
      one.said();
    });

    await t.test('volume restore overwrites a claim that contains files only if --replace is given', async (t) => {
      const restore = (name: string, replace: boolean) =>
        restoreClaim({ namespace: 'default', name, backup: undefined, node: undefined, to: undefined, replace }, one);
      for (const claim of ['db', 'each']) onOne.set(directoryName(claim), Buffer.from('damaged'));
      t.match(await describeFailure(restore('db', false)), /--replace moves them to the trash/);
      await restore('db', true);
      t.strictSame(one.said(), [
        'restoring claim default/db from backup 00000005 of 2026-06-01T12:00:05Z',
        'restored claim default/db to node one',
      ]);
      await restore('each', true);
      t.strictSame([...onOne.values()].map(String), [rows, rows].map(String));
    });

    await t.test('volume restore uses a copy whose files changed only if it is named, and warns', async (t) => {
      const [sound, marked] = ['outcome=consistent', 'outcome=changed","caveat=files-changed'];
      sh(`sed -i 's/${sound}/${marked}/' ${access.location}/data/*.json`);
      one.said();
      const restore = (backup: string | undefined) =>
        restoreClaim({ namespace: 'default', name: 'db', backup, node: undefined, to: undefined, replace: true }, one);
      await t.rejects(restore(undefined), /has no consistent backup: --backup 00000005/);
      await restore('00000005');
      t.match(one.said(), [/^Warning: .* files changed during the copy: give its pods a backup hook/, /^restoring/]);
      sh(`sed -i 's/${marked}/${sound}/' ${access.location}/data/*.json`);
    });

    await t.test('restore-namespace brings back a deleted Secret, but only once its plan is confirmed', async (t) => {
      const resource = founder().api.resource(secrets);
      const restore = (namespace: string, answer: boolean) =>
        restoreNamespace(
          { namespace, backup: undefined, overwrites: false, confirm: () => Promise.resolve(answer) },
          one,
        );
      await resource.delete(secret.metadata);
      t.match(await describeFailure(restore('unknown', true)), /^BACKUP_NOT_FOUND/);
      await restore('default', false);
      await t.rejects(resource.get(secret.metadata), /not found/);
      t.strictSame(await restore('default', true), { problems: [] });
      t.hasStrict(await resource.get(secret.metadata), secret);
    });

    await t.test(
      'a restore from a repository skips the volumes of old machines that may still be running, and pauses scheduled backups',
      async (t) => {
        t.equal(
          await describeFailure(restoreFromRepository(request, one)),
          'PREFLIGHT_FAILED: this machine is part of a cluster: `flotilla leave` first, or restore a single claim with `flotilla volume restore`',
        );
        await one.service.remove();
        const service = { ...two.service, problems: () => ['no systemd'] };
        t.equal(
          await describeFailure(restoreFromRepository(request, { ...two, service })),
          'PREFLIGHT_FAILED: no systemd',
        );
        t.strictSame(two.said(), []);
        const { record, outcome } = await restoreFromRepository({ ...request, tlsSans: ['new.example'] }, two);
        t.strictSame(
          [record.backupId, record.tlsSans, asked],
          ['restic:0000000100000001', ['old.example', 'new.example'], [['one']]],
        );
        t.strictSame(outcome, {
          takenMs: Date.parse('2026-06-01T12:00:01.5Z'),
          areOldMachinesOff: false,
          leftOut: [
            'claim default/db is on one: if that machine is off, run `flotilla node remove one --yes` and `flotilla volume restore db -n default`',
            'claim default/each on one belongs to that node: `flotilla volume restore each -n default --node one --to NODE` restores it to another',
            'claim default/lost has no backup: if its machine does not return, `flotilla volume reset lost -n default` starts it empty',
            'claim default/nfs has no backup, so its pods wait: `flotilla volume reset nfs -n default` lets its pods start with whatever the volume contains',
          ],
          warnings: [],
          failures: [],
        });
        t.match(two.said(), [
          'reading backup 00000001 of 2026-06-01T12:00:01Z',
          'using the address',
          'restored revision',
          /^restored 1 shared image$/,
          'node two is Ready',
        ]);
        const { settings, history, lockHolder } = await readRecords(founder().etcd, two);
        t.hasStrict(settings, { access, interval: '1h', keep: 3, isPaused: true });
        t.strictSame([history, lockHolder, onTwo.size], [{}, undefined, 0]);
        t.strictSame(JSON.parse(readFileSync(two.state.restoreProgress, 'utf8')), {
          oldNodeUids: [(await founder().api.resource(nodes).get({ name: 'one' })).metadata.uid],
          isFinished: true,
        });
        t.strictSame(await checkBackupRepository(two, 600_000).then(({ skipped }) => skipped), [
          'the backup repository (no backup is scheduled)',
        ]);
      },
    );

    await serveKubelet(t, two, onTwo);

    await t.test(
      'repeating a finished restore keeps the current data, and fails if a Node that the user has declared to be off is still Ready',
      async (t) => {
        const { record, outcome } = await restoreFromRepository(
          { ...request, backup: '00000001', tlsSans: ['third.example', 'old.example'] },
          two,
        );
        t.strictSame([outcome, record.tlsSans], [undefined, ['old.example', 'new.example', 'third.example']]);
        t.strictSame(two.said(), [
          'this machine has been restored from a repository before, and keeps its present data',
          'resuming server two',
        ]);
        t.match(
          await describeFailure(restoreFromRepository({ ...request, backup: '00000009' }, two)),
          /this machine is part of a cluster/,
        );
        t.equal(
          await describeFailure(restoreFromRepository({ ...request, areOldMachinesOff: true }, two)),
          'PREFLIGHT_FAILED: node one is Ready: if its machine is off, wait until `flotilla status` shows that',
        );
        two.said();
      },
    );

    await t.test(
      'a restore removes the old Nodes once the user says that their machines are off, and stays unfinished if a volume or image cannot be restored',
      async (t) => {
        await setReady(founder().api, 'one', 'False');
        rmSync(two.state.sharedImages, { recursive: true });
        writeFileSync(`${access.location}/fail-dump`, 'disk error');
        const { outcome } = await restoreFromRepository({ ...request, areOldMachinesOff: true }, two);
        t.match(outcome?.failures, [
          /^the shared images could not be restored: .*disk error/,
          /^claim default\/db could not be restored: restic: disk error$/,
        ]);
        t.strictSame(two.said().slice(0, 3), [
          'going on with backup 00000001 of 2026-06-01T12:00:01Z',
          'resuming server two',
          'removed the old node one',
        ]);
        t.strictSame(
          (await founder().api.resource(nodes).list()).items.map(({ metadata }) => metadata.name),
          ['two'],
        );
        t.equal((await readRecords(founder().etcd, two)).settings?.isPaused, false);
        t.match(
          (await machineStatus(two, 60_000)).findings[0]?.cause,
          /^`flotilla restore` has not brought back everything yet/,
        );
      },
    );

    await t.test(
      'repeating an unfinished restore resumes it, and never overwrites a claim that was already restored',
      async (t) => {
        rmSync(`${access.location}/fail-dump`);
        const { outcome } = await restoreFromRepository({ ...request, askIfOff: () => Promise.resolve(true) }, two);
        t.strictSame([outcome?.areOldMachinesOff, outcome?.failures, outcome?.leftOut.length], [true, [], 3]);
        t.strictSame([...onTwo.values()].map(String), [String(rows)]);
        t.notOk(existsSync(two.state.restoreProgress));
        t.equal((await restoreFromRepository({ ...request, areOldMachinesOff: true }, two)).outcome, undefined);
        writeFileSync(two.state.restoreProgress, '{"oldNodeUids":[],"isFinished":false}');
        two.said();
        await restoreFromRepository(request, two);
        t.strictSame(two.said().slice(2), ['claim default/db is on this machine, and keeps its files']);
      },
    );

    await t.test('a restore empties an excluded claim only if its data is missing or its machine is off', async (t) => {
      const { api } = founder();
      await addClaim(api, 'cache', { node: 'two' });
      await addClaim(api, 'share', { node: 'two', isExternal: true });
      const exclusion = merge({ metadata: { annotations: { 'flotilla.dev/backup-policy': 'exclude' } } });
      for (const name of ['pvc-cache', 'pvc-lost']) await api.resource(persistentVolumes).patch({ name }, exclusion);
      const leftOut = async (areOldMachinesOff: boolean) => {
        writeFileSync(two.state.restoreProgress, '{"oldNodeUids":[],"isFinished":false}');
        const { outcome } = await restoreFromRepository({ ...request, areOldMachinesOff }, two);
        return outcome?.leftOut.filter((line) => /\/(cache|lost|share) /.test(line));
      };
      t.match(await leftOut(false), [
        'cache is excluded from backups, and starts empty',
        'lost has no backup',
        'share is in no backup',
      ]);
      t.match(await leftOut(true), ['lost is excluded from backups, and starts empty', 'share is in no backup']);
    });

    await t.test('a restore fills a claim that has a backup, even if its volume is recorded as unused', async (t) => {
      const unused = merge({ metadata: { annotations: { [directoriesAnnotation]: '{}' } } });
      await founder().api.resource(persistentVolumes).patch({ name: 'pvc-db' }, unused);
      onTwo.clear();
      writeFileSync(two.state.restoreProgress, '{"oldNodeUids":[],"isFinished":false}');
      await restoreFromRepository(request, two);
      t.ok([...onTwo.values()].some((archive) => archive.equals(rows)));
    });

    await t.test('a restore names images that no backup has, and warns of older claims', async (t) => {
      const { api } = founder();
      const [image] = await listSharedImages(two);
      const absent = (name: string) => JSON.stringify({ ...image, name, digest: `sha256:${'0'.repeat(64)}` });
      await api.resource(configMaps).patch(sharedImagesMap, merge({ data: { a: absent('a:1'), b: absent('b:1') } }));
      const exclusion = merge({ metadata: { annotations: { 'flotilla.dev/backup-policy': 'exclude' } } });
      await api.resource(persistentVolumes).patch({ name: 'pvc-each' }, exclusion);
      sh(`cd ${access.location}/data
        sed -i 's/"run=/"run=1/' 0000000100000001.json`);
      writeFileSync(two.state.restoreProgress, '{"oldNodeUids":[],"isFinished":false}');
      const { outcome } = await restoreFromRepository(request, two);
      t.equal(outcome?.leftOut[0], 'the shared images lack a:1, b:1: run `flotilla image load` again');
      t.strictSame(outcome?.warnings, [
        "claim default/db has only backup 00000005 of 2026-06-01T12:00:05Z, which is older than the store's",
      ]);
    });
  },
);
