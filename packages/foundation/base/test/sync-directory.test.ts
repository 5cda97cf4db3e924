/** Tests that syncing a directory is skipped on Windows. */
import { syncDirectory, syncDirectoryNow } from '@flotilla/base/sync-directory';
import t from 'tap';

t.test('syncDirectory and syncDirectoryNow do nothing on Windows, which cannot fsync a directory', async (t) => {
  const absent = '/no/such/directory';
  await t.rejects(syncDirectory(absent), { code: 'ENOENT' });
  t.throws(() => syncDirectoryNow(absent), { code: 'ENOENT' });
  t.intercept(process, 'platform', { value: 'win32' });
  await t.resolves(syncDirectory(absent));
  t.doesNotThrow(() => syncDirectoryNow(absent));
});
