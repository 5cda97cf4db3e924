/**
 * Containers in the sandbox runtime can see the host's /usr. This file tests that they still cannot read a cluster's
 * keys when its state directory is below /usr, as in `/usr/src/app`.
 */
import { existsSync, mkdirSync } from 'node:fs';
import t from 'tap';
import { trySandbox } from '@flotilla/runtime';
import { runAgain } from '@flotilla/runtime/test/support/other-users';
import { longTimeouts, smallCluster, startCluster } from '../../support/cluster.ts';
import { runScriptInPod } from '../../support/objects.ts';
import { missingTools } from '../../support/tools.ts';

/**
 * The directory below /usr that holds the cluster's state. The test re-runs itself in a mount namespace in which this
 * directory is a world-writable tmpfs that contains only the Node.js binary.
 */
const place = '/usr/games';
const prepare =
  'mount -t tmpfs none "$0" && touch "$0/node" && mount --bind "$1" "$0/node" && shift && exec "$0/node" "$@"';

async function whyNot(): Promise<string | false> {
  if (process.getuid?.() !== 0 || !existsSync(place)) return `only root can mount at ${place}`;
  const trial = await trySandbox();
  return trial.works ? missingTools('kubectl') : `${trial.reason}; ${trial.remedy}`;
}

if (process.env['TMPDIR'] === place) {
  await t.test(
    "when a cluster's files are under /usr, a pod sees the Node.js binary but not the cluster's keys, its state or the user's home directory",
    async (t) => {
      const env = { HOME: `${place}/home`, XDG_STATE_HOME: `${place}/state` };
      const cluster = await startCluster(t, { ...smallCluster, ...longTimeouts, runtime: 'sandbox', env });
      mkdirSync(`${place}/home/.ssh`, { recursive: true });
      const search = `find ${place} -name '*.key' -o -name kubeconfig -o -name .ssh -o -name e2e.yaml; ls /node`;
      t.equal(await runScriptInPod(cluster, 'thief', search), `${cluster.directory}/e2e.yaml\nnode\n`);
    },
  );
} else {
  const become = ['unshare', '--mount', 'sh', '-c', prepare, place];
  await runAgain(import.meta.url, { name: `below ${place}`, skip: await whyNot(), become, env: { TMPDIR: place } });
}
