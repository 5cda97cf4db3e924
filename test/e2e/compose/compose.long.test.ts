/** `flotilla compose` as an ordinary user, on the cluster that `flotilla up` starts without a config. */
import t from 'tap';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { withImageTools } from '@flotilla/oci/test/support/image-bench';
import { plainUid } from '@flotilla/runtime/test/support/other-users';
import { whereAllowed } from '@flotilla/runtime/test/support/sandbox-bench';
import { skipWithout } from '../../tools/programs.ts';
import { startCluster } from '../support/cluster.ts';
import { missingTools } from '../support/tools.ts';
import { hasOtherUsers } from '../workloads/images.ts';
import { postgresVersion } from '../workloads/program-entries.ts';
import {
  loadBusybox,
  testAttached,
  testConvert,
  testFailures,
  testShop,
  testUpdates,
  testWatchRestart,
} from './commands.ts';
import { dataToolsMissing, testData } from './data.ts';
import { testFilesAtRisk } from './files-at-risk.ts';
import { testGuestbook } from './guestbook.ts';
import { testKeys } from './keys.ts';
import { testMaintenance, testMissingVolume, testRegistry, testRun, testScript } from './scripts.ts';
import { testExistingFiles, testOwnFiles } from './own-files.ts';

await t.test('compose projects', { skip: whereAllowed.skip || missingTools('kubectl', 'busybox') }, async (t) => {
  const cluster = await startCluster(t, { isDefault: true });
  await loadBusybox(cluster);
  await t.test('a project in the background', (t) => testShop(t, cluster));
  await t.test("a project's data is kept as Docker Compose keeps it", { skip: dataToolsMissing }, (t) =>
    testData(t, cluster),
  );
  await t.test('containers observe their keys, also across projects', { skip: missingTools('nft') }, (t) =>
    testKeys(t, cluster),
  );
  const withoutRange = missingTools('newuidmap') || (!hasOtherUsers() && 'this user has no range in /etc/subuid');
  await t.test("a process with the user's uid writes to bind mounts as the user", { skip: withoutRange }, (t) =>
    testOwnFiles(t, cluster),
  );
  await t.test('existing volumes and directories stay usable', { skip: fullSizeOnly.skip || withoutRange }, (t) =>
    testExistingFiles(t, cluster),
  );
  await t.test(
    'run, cp and an upgrade keep the files and their owners',
    { skip: fullSizeOnly.skip || withoutRange },
    (t) => testFilesAtRisk(t, cluster),
  );
  await t.test('up in the foreground', (t) => testAttached(t, cluster));
  await t.test('up fails when a service cannot start', (t) => testFailures(t, cluster));
  await t.test('scaling, orphans, rebuilds, restarts and a rollback', fullSizeOnly, (t) => testUpdates(t, cluster));
  await t.test('a restart by watch keeps what was synced', fullSizeOnly, (t) => testWatchRestart(t, cluster));
  const withUsers = { skip: missingTools('newuidmap') };
  await t.test('a script runs a task, copies a file and takes the project down', withUsers, (t) =>
    testScript(t, cluster),
  );
  const thorough = { skip: fullSizeOnly.skip || missingTools('newuidmap', 'script') };
  await t.test('run with large outputs, terminals, signals and ports', thorough, (t) => testRun(t, cluster));
  await t.test('cp, kill and a new image', thorough, (t) => testMaintenance(t, cluster));
  await t.test('up says why it waits for a missing volume', fullSizeOnly, (t) => testMissingVolume(t, cluster));
  const withRegistry = { skip: fullSizeOnly.skip || withImageTools.skip };
  await t.test('push and pull', withRegistry, (t) => testRegistry(t, cluster));
  await t.test('convert prints manifests that run', (t) => testConvert(t, cluster));
  const skip =
    fullSizeOnly.skip ||
    missingTools('nginx', 'newuidmap') ||
    (!postgresVersion && 'needs postgresql') ||
    skipWithout('redis') ||
    skipWithout('guestbook-packages');
  await t.test('the example: nginx, Node, PostgreSQL, Redis and a migration', { skip }, (t) =>
    testGuestbook(t, cluster),
  );
});

const skip = fullSizeOnly.skip || whereAllowed.skip || missingTools('kubectl', 'busybox');
await t.test('a user without subordinate ids', { skip }, async (t) => {
  const cluster = await startCluster(t, { isDefault: true, uid: Number(plainUid) });
  await loadBusybox(cluster);
  await testShop(t, cluster);
});
