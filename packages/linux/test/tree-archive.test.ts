import { mkdirSync, mkdtempSync, readdirSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { packTree, unpackTree } from '@flotilla/linux';
import t from 'tap';

const skip = process.platform !== 'linux' && 'needs Linux';

void t.test('an archive that was cut between two files replaces nothing', { skip }, async (t) => {
  const root = mkdtempSync(join(tmpdir(), 'flotilla-archive-test-'));
  t.teardown(() => rmSync(root, { recursive: true }));
  const volume = join(root, 'volume');
  const options = { archive: join(root, 'all.tar'), signal: new AbortController().signal };
  const unpack = () => unpackTree(volume, options, () => Promise.resolve());
  mkdirSync(volume);
  for (const name of ['a', 'b']) writeFileSync(join(volume, name), name);
  await packTree(volume, options);
  await unpack();
  // The directory's header, and one file's header and content.
  truncateSync(options.archive, 3 * 512);
  await t.rejects(unpack(), /the archive is incomplete/);
  t.same(readdirSync(volume), ['a', 'b']);
});
