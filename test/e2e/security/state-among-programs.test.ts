/** Containers see the machine's /usr. A cluster whose state lies there, as in `/usr/src/app`, shows them no key all the same. */
import { existsSync, mkdirSync } from 'node:fs';
import t from 'tap';
import { trySandbox } from '@flotilla/runtime';
import { runAgain } from '@flotilla/runtime/test/support/other-users';
import { smallCluster, startCluster } from '../support/cluster.ts';
import { runScriptInPod } from '../support/objects.ts';
import { missingTools } from '../support/tools.ts';

/** The test runs again in a mount namespace in which this directory is empty and open to all, and has the Node that runs the test. */
const place = '/usr/games';
const prepare =
  'mount -t tmpfs none "$0" && touch "$0/node" && mount --bind "$1" "$0/node" && shift && exec "$0/node" "$@"';

async function whyNot(): Promise<string | false> {
  if (process.getuid?.() !== 0 || !existsSync(place)) return `only root can mount at ${place}`;
  const trial = await trySandbox();
  return trial.works ? missingTools('kubectl') : `${trial.reason}; ${trial.remedy}`;
}

if (process.env['TMPDIR'] === place) {
  await t.test('a pod finds the Node that runs the cluster, and no key, state or home', async (t) => {
    const env = { HOME: `${place}/home`, XDG_STATE_HOME: `${place}/state` };
    const cluster = await startCluster(t, { ...smallCluster, runtime: 'sandbox', env });
    mkdirSync(`${place}/home/.ssh`, { recursive: true });
    const search = `find ${place} -name '*.key' -o -name kubeconfig -o -name .ssh -o -name e2e.yaml; ls /node`;
    t.equal(await runScriptInPod(cluster, 'thief', search), `${cluster.directory}/e2e.yaml\nnode\n`);
  });
} else {
  const become = ['unshare', '--mount', 'sh', '-c', prepare, place];
  await runAgain(import.meta.url, { name: `below ${place}`, skip: await whyNot(), become, env: { TMPDIR: place } });
}
