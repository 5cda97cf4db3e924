/** Tests the file permissions of the directories that a member creates. */
import { chmodSync, mkdirSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { storeSettings } from '@flotilla/store-server';
import { planCluster, startAll } from '../support/cluster.ts';

void t.test(
  'a member creates its log and state directories accessible only to its user, even in a world-readable data directory',
  async (t) => {
    const plan = await planCluster(1);
    t.teardown(() => plan.clean());
    const { dataDir } = storeSettings({ ...plan.members[0]?.options });
    mkdirSync(dataDir, { recursive: true });
    chmodSync(dataDir, 0o755);
    for (const store of await startAll(plan)) await store.close();
    const directories = readdirSync(dataDir, { withFileTypes: true }).filter((entry) => entry.isDirectory());
    t.ok(directories.length >= 2);
    for (const { name } of directories) t.equal(statSync(join(dataDir, name)).mode & 0o077, 0, name);
  },
);
