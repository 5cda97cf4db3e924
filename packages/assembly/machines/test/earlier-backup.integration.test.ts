/** Tests that a backup file, and the snapshot in it, outlive the build that wrote them. */
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { openStoreClient } from '@flotilla/cluster/observe';
import { createDirectory } from '@flotilla/base/test/support/bench';
import { startStore, storeSettings } from '@flotilla/store-server';
import t from 'tap';
import { openBackupFile, snapshotName } from '../dist/snapshots/backup-file.js';
import { createStore } from '../dist/snapshots/new-store.js';

const file = fileURLToPath(new URL('../../../../test/support/fixtures/backup-dev-1696194e.tar.age', import.meta.url));

void t.test("a development build's backup file opens, and its snapshot restores", async (t) => {
  const scratch = createDirectory(t);
  const backup = await openBackupFile({ file, passphrase: 'fixture' }, scratch);
  t.hasStrict(backup, { revision: 2, settings: { podCidr: '10.244.0.0/16' } });
  const [directory, anyPort] = [join(scratch, 'data'), ['http://127.0.0.1:0']];
  await createStore(join(scratch, snapshotName), { directory, name: 'default', peerUrl: 'http://localhost:2380' });
  const settings = storeSettings({
    'data-dir': directory,
    'listen-client-urls': anyPort,
    'advertise-client-urls': anyPort,
    'listen-peer-urls': anyPort,
  });
  const store = await startStore({ settings });
  const etcd = openStoreClient({ endpoints: store.clientUrls, tls: undefined });
  try {
    await store.ready;
    const { kvs } = await etcd.kv.range({ key: Buffer.from('kept') });
    t.strictSame(
      kvs.map(({ value }) => Buffer.from(value).toString()),
      ['42'],
    );
  } finally {
    etcd.close();
    await store.close();
  }
});
