/** Tests the copying of local volume directories, and the verification of a copy by checksum. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t from 'tap';
import { silentLogger, systemClock } from '@flotilla/base';
import { temporaryDirectory } from '@flotilla/oci/test/support/image-bench';
import { createVolumeFiles } from '../../dist/volume/volume-files.js';

const { signal } = new AbortController();

function openFiles(root: string) {
  const disk = {
    trashMs: 0,
    suspensions: { get: () => undefined, set: () => undefined },
    readSpare: () => ({ bytes: 100, inodes: 100 }),
  };
  return createVolumeFiles({ ...disk, root, nodeName: 'a', signal, clock: systemClock, logger: silentLogger });
}

void t.test(
  'an upload ends before it takes the disk below its eviction threshold',
  needs('Linux', 'GNU tar'),
  async (t) => {
    const files = openFiles(temporaryDirectory(t));
    t.equal(files.list().spareBytes, 100);
    await files.write('pv_new', { offset: 0, bytes: Buffer.alloc(512) });
    await t.rejects(files.write('pv_new', { offset: 512, bytes: Buffer.alloc(512) }), /don't fit/);
  },
);

void t.test(
  "a copy of a volume directory is renamed into place only if its checksum matches the original's",
  needs('Linux', 'GNU tar'),
  async (t) => {
    const root = temporaryDirectory(t);
    const files = openFiles(root);
    mkdirSync(join(root, 'pv_original'));
    writeFileSync(join(root, 'pv_original/rows'), 'old');
    const { sha256: originalChecksum } = await files.checksum('pv_original', signal);
    const copyTo = async (directory: string): Promise<unknown> => {
      const chunks: Buffer[] = [];
      const { sha256 } = await files.read('pv_original', async (chunk) => void chunks.push(chunk), signal);
      await files.write(directory, { offset: 0, bytes: Buffer.concat(chunks) });
      return files.finish(directory, { sha256, originalChecksum }, signal);
    };
    t.same(await copyTo('pv_equal'), { hasFiles: true, lostAttributes: '' });
    writeFileSync(join(root, 'pv_original/rows'), 'new');
    await t.rejects(copyTo('pv_different'), /the copy differs from the original/);
    t.same([...files.list().directories].sort(), ['pv_equal', 'pv_original']);
  },
);

void t.test('reading a volume reports what would spoil a backup of it', needs('Linux', 'GNU tar'), async (t) => {
  const root = temporaryDirectory(t);
  const files = openFiles(root);
  const sh = (script: string) => void execFileSync('sh', ['-ec', script], { cwd: join(root, 'pv_db') });
  const read = (subdirectory?: string) => files.read('pv_db', () => Promise.resolve(), signal, subdirectory);
  mkdirSync(join(root, 'pv_db'));
  sh('mkdir dump; touch a a-wal dump/a');
  t.hasStrict(await read('dump'), { changes: '', unmatchedName: undefined, whyNotRestorable: undefined });
  sh('echo >dump/small; ln dump/small dump/link');
  const { bytes = 0, inodes } = (await read('dump')).footprint ?? {};
  t.strictSame([bytes >= 512, inodes], [true, 3]);
  writeFileSync(join(root, 'pv_db/large'), 'x'.repeat(1e6));
  t.hasStrict(await read('dump'), { unmatchedName: 'large' });
  const { changes } = await files.read('pv_db', async () => writeFileSync(join(root, 'pv_db/a'), 'new'), signal);
  t.equal(changes, 'some files changed while others were read');
  sh(`mkdir -p deep${`/${'n'.repeat(250)}`.repeat(17)}`);
  t.match(await read().finally(() => sh('rm -r deep')), { changes: /^$/, whyNotRestorable: /a path of more than/ });
});
