/** Tests the file permissions of the directories that a member creates. */
import { chmodSync, mkdirSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { brainSettings } from '@flotilla/store-server';
import { planCluster, startAll } from '../support/cluster.ts';

void t.test(
  'a member creates its log and state directories accessible only to its user, even in a world-readable data directory',
  async (t) => {
    const plan = await planCluster(1);
    t.teardown(() => plan.clean());
    const { dataDir } = brainSettings({ ...plan.members[0]?.options });
    mkdirSync(dataDir, { recursive: true });
    chmodSync(dataDir, 0o755);
    for (const brain of await startAll(plan)) await brain.close();
    const directories = readdirSync(dataDir, { withFileTypes: true }).filter((entry) => entry.isDirectory());
    t.ok(directories.length >= 2);
    for (const { name } of directories) t.equal(statSync(join(dataDir, name)).mode & 0o077, 0, name);
  },
);
