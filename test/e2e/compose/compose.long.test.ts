/**
 * End-to-end tests of `flotilla compose`, run as an ordinary user on the cluster that `flotilla up` starts without a
 * config file.
 */
import t from 'tap';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { withImageTools } from '@flotilla/oci/test/support/image-bench';
import { plainUid } from '@flotilla/runtime/test/support/other-users';
import { whereAllowed } from '@flotilla/runtime/test/support/sandbox-bench';
import { skipWithout } from '../../support/programs.ts';
import { startCluster } from '../../support/cluster.ts';
import { missingTools } from '../../support/tools.ts';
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

await t.test(
  'flotilla compose runs projects on the default local cluster of an ordinary user',
  { skip: whereAllowed.skip || missingTools('kubectl', 'busybox') },
  async (t) => {
    const cluster = await startCluster(t, { isDefault: true });
    await loadBusybox(cluster);
    await t.test(
      'compose up --wait starts a project in the background, where ps, logs, exec, watch and down can manage it',
      (t) => testShop(t, cluster),
    );
    await t.test(
      "compose keeps and deletes a project's data in the same cases as Docker Compose",
      { skip: dataToolsMissing },
      (t) => testData(t, cluster),
    );
    await t.test(
      'compose applies service settings such as init, tmpfs and DNS servers, and lets two projects share a volume and a network',
      { skip: missingTools('nft') },
      (t) => testKeys(t, cluster),
    );
    const withoutRange = missingTools('newuidmap') || (!hasOtherUsers() && 'this user has no range in /etc/subuid');
    await t.test(
      "when a compose service runs with the host user's uid, the files that it creates in bind mounts belong to that user",
      { skip: withoutRange },
      (t) => testOwnFiles(t, cluster),
    );
    await t.test(
      "files in existing compose volumes and bind mounts stay usable after a service switches to running with the host user's uid",
      { skip: fullSizeOnly.skip || withoutRange },
      (t) => testExistingFiles(t, cluster),
    );
    await t.test(
      "compose run, compose cp and an upgrade of Flotilla preserve a service's files and their owners",
      { skip: fullSizeOnly.skip || withoutRange },
      (t) => testFilesAtRisk(t, cluster),
    );
    await t.test('compose up in the foreground streams logs, stops on Ctrl-C, and supports --exit-code-from', (t) =>
      testAttached(t, cluster),
    );
    await t.test(
      'compose up fails and reports the cause when a secret or image is missing, or when a dependency has failed',
      (t) => testFailures(t, cluster),
    );
    await t.test(
      'compose scales services, removes orphans, applies rebuilds, restarts replicas and rolls back a failed update',
      fullSizeOnly,
      (t) => testUpdates(t, cluster),
    );
    await t.test('a restart by compose watch keeps the files that were synced earlier', fullSizeOnly, (t) =>
      testWatchRestart(t, cluster),
    );
    const withUsers = { skip: missingTools('newuidmap') };
    await t.test(
      'a shell script can use compose to run a task, copy a file and take the project down',
      withUsers,
      (t) => testScript(t, cluster),
    );
    const thorough = { skip: fullSizeOnly.skip || missingTools('newuidmap', 'script') };
    await t.test('compose run handles large outputs, terminals, signals and published ports', thorough, (t) =>
      testRun(t, cluster),
    );
    await t.test(
      "compose cp and kill work on a project's services, and up recreates a service whose image has changed",
      thorough,
      (t) => testMaintenance(t, cluster),
    );
    await t.test('compose up reports why it is waiting when a volume is missing', fullSizeOnly, (t) =>
      testMissingVolume(t, cluster),
    );
    const withRegistry = { skip: fullSizeOnly.skip || withImageTools.skip };
    await t.test("compose push and pull transfer a project's images to and from a registry", withRegistry, (t) =>
      testRegistry(t, cluster),
    );
    await t.test('compose convert writes plain Kubernetes manifests that run with kubectl apply', (t) =>
      testConvert(t, cluster),
    );
    const skip =
      fullSizeOnly.skip ||
      missingTools('nginx', 'newuidmap') ||
      (!postgresVersion && 'needs postgresql') ||
      skipWithout('redis') ||
      skipWithout('guestbook-packages');
    await t.test(
      'compose runs the guestbook example with nginx, Node.js, PostgreSQL, Redis and a migration',
      { skip },
      (t) => testGuestbook(t, cluster),
    );
  },
);

const skip = fullSizeOnly.skip || whereAllowed.skip || missingTools('kubectl', 'busybox');
await t.test('flotilla compose runs a project for a user without subordinate ids', { skip }, async (t) => {
  const cluster = await startCluster(t, { isDefault: true, uid: Number(plainUid) });
  await loadBusybox(cluster);
  await testShop(t, cluster);
});
