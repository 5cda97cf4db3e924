/**
 * Tests the argument validation and help of `flotilla store restore` and `flotilla store snapshot status`. Restoring
 * real snapshots is covered by the store's tests.
 */
import { home, write } from '../support/home.ts';
import { existsSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { startStore } from '@flotilla/backup/test/support/store';
import t from 'tap';

const { convert, describeSubcommand, recover, restore, snapshot } =
  await import('../../../state-store/store-server/dist/daemon/subcommands.js');

void t.test(
  'store restore and store snapshot status reject a missing file argument, invalid flags and a corrupt snapshot',
  async (t) => {
    const code = 'INVALID_OPTIONS';
    for (const argv of [[], ['--data-dir', 'd']])
      await t.rejects(restore(argv), { code, message: /^name the snapshot first/ });
    for (const flag of ['--bump-revision=1', '--mark-compacted'])
      await t.rejects(restore(['file-', flag]), { code, message: /go together/ });
    for (const verb of ['save', 'restore'])
      await t.rejects(snapshot([verb, 'file']), { code, message: /etcdctl snapshot save.*flotilla store restore/ });
    for (const argv of [['status'], ['status', '-w']])
      await t.rejects(snapshot(argv), { code, message: /^name the snapshot: / });
    for (const words of ['file --write-out=xml', 'file -w xml', '-w xml file', '-w=xml file', 'file -wxml'])
      await t.rejects(snapshot(['status', ...words.split(' ')]), { message: /"xml" is not simple, json or table$/ });
    await t.rejects(snapshot(['status', write('file-', 'nonsense')]), { message: /file-/ });
    await t.rejects(restore(['file-', '--data-dir', `${home}/data`, '--bump-revision=1', '--mark-compacted']), {
      message: /file-/,
    });
    t.equal(existsSync(`${home}/data/member`), false);
  },
);

void t.test('the help of store restore and store snapshot status describes their flags', async (t) => {
  t.match(
    describeSubcommand('restore'),
    /^flotilla store restore FILE: [^]*ETCD_[^]*--bump-revision[^]*increase the revision[^]*--mark-compacted[^]*requires --bump-revision/,
  );
  t.match(
    describeSubcommand('snapshot'),
    /^flotilla store snapshot status FILE: [^]*--write-out[^]*simple, json or table/,
  );
});

void t.test(
  'store convert needs both files, overwrites nothing, and writes nothing for a corrupt snapshot',
  async (t) => {
    for (const argv of [[], ['file'], ['--to-etcd', 'new']])
      await t.rejects(convert(argv), { message: /^name both files/ });
    const file = write('corrupt', 'nonsense');
    await t.rejects(convert([file, '--to-etcd', file]), { code: 'FILE_EXISTS' });
    await t.rejects(convert([file, '--to-etcd', `${home}/new`]), { code: 'SNAPSHOT_DAMAGED' });
    t.equal(existsSync(`${home}/new`), false);
  },
);

void t.test(
  "the store's commands describe, convert and restore a snapshot, and recover takes only a directory",
  async (t) => {
    const etcd = await startStore(t);
    for (const key of ['a', 'b']) await etcd.kv.put({ key });
    await writeFile('my-work.db', etcd.maintenance.snapshot(etcd.endpoints.join()));
    const status = (...flags: string[]) => snapshot(['status', ...flags, 'my-work.db']);
    const { hash, ...counts } = JSON.parse(await status('-w', 'json')) as { hash: number };
    t.match(counts, { revision: 3, totalKey: Number, totalSize: Number });
    t.match(await status(), `${hash.toString(16)}, 3, `);
    t.match(await status('-wtable'), /^HASH +REVISION +TOTAL KEYS +TOTAL SIZE\n\w+ +3 /);
    t.match(await convert(['my-work.db', '--to-etcd', 'etcd.db']), 'wrote revision 3 to etcd.db');
    const flags = ['--data-dir', 'store/default', '--bump-revision=10', '--mark-compacted'];
    t.match(await restore(['my-work.db', ...flags]), /^restored revision 13 into .*store\/default/);
    for (const argv of [[], ['--force'], ['store', 'more']])
      await t.rejects(recover(argv), {
        code: 'INVALID_OPTIONS',
        message: 'name only the directory: flotilla store recover',
      });
    await t.rejects(recover(['absent']), { message: 'absent' });
  },
);
