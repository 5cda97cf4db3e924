/** Tests what a synced batch syncs besides the log that LevelDB syncs itself. */
import { fstatSync, statSync, writeFileSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { openDiskDatabase } from '@flotilla/mvcc';

t.test('a synced batch also syncs an older LevelDB log, if unsynced batches came before it', async (t) => {
  const directory = t.testdir();
  const database = await openDiskDatabase({ directory, createIfMissing: true });
  // A real older log exists only for the moment in which LevelDB turns it into a table.
  const older = join(directory, '000001.log');
  writeFileSync(older, '');
  const handle = await open(older);
  await handle.close();
  const synced: number[] = [];
  t.capture(Object.getPrototypeOf(handle) as FileHandle, 'datasync', function (this: FileHandle) {
    synced.push(fstatSync(this.fd).ino);
    return this.sync();
  });
  const changes = [{ key: Buffer.from('key'), value: Buffer.from('value') }];
  for (const sync of [true, false, true, true]) await database.batch(changes, { sync });
  await database.close();
  t.strictSame(synced, [statSync(older).ino]);
});
