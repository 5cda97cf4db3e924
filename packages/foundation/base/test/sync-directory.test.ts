import { syncDirectory, syncDirectoryNow } from '@flotilla/base/sync-directory';
import t from 'tap';

t.test('a directory is not opened on Windows, which would refuse its sync', async (t) => {
  const absent = '/no/such/directory';
  await t.rejects(syncDirectory(absent), { code: 'ENOENT' });
  t.throws(() => syncDirectoryNow(absent), { code: 'ENOENT' });
  t.intercept(process, 'platform', { value: 'win32' });
  await t.resolves(syncDirectory(absent));
  t.doesNotThrow(() => syncDirectoryNow(absent));
});
