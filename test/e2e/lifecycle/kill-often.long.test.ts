/**
 * Tests that a killed `flotilla up` leaves nothing behind on the machine, however often it is killed. `KILLS=1000` sets
 * the number of kills.
 */
import { fileURLToPath } from 'node:url';
import { sized } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { trySandbox } from '@flotilla/runtime';
import { buildImage, busyboxEntries, copyImage, temporaryDirectory } from '@flotilla/oci/test/support/image-bench';
import { runCommand } from '../../support/cluster.ts';
import type { KillReport } from './kill-often.ts';
import { ownMachine } from './own-machine.ts';
import { missingTools } from '../../support/tools.ts';

const trial = await trySandbox();
const program = fileURLToPath(new URL('kill-often.js', import.meta.url));
const times = Number(process.env['KILLS'] ?? sized({ small: 2, full: 200 }));

function whyNot(): string | false {
  if (process.getuid?.() !== 0) return 'only root can give the test a machine of its own';
  return trial.works ? missingTools('kubectl', 'umoci', 'skopeo', 'busybox') : `${trial.reason}; ${trial.remedy}`;
}

t.test(
  `killing flotilla up ${times} times leaves no processes, mounts, links, namespaces, cgroups or files behind`,
  { skip: whyNot() },
  async (t) => {
    const directory = temporaryDirectory(t);
    const archive = `${directory}/box.tar`;
    await copyImage(await buildImage(directory, 'box', { layers: [busyboxEntries()] }), `oci-archive:${archive}:box:1`);
    const { code, stdout, stderr } = await runCommand(
      'setpriv',
      ownMachine([process.execPath, program, String(times), archive]),
    );
    t.equal(code, 0, stderr);
    const { before, after, killsWithPods, files, temporaryFiles } = JSON.parse(stdout) as KillReport;
    const { mounts, ...others } = after;
    // The number of mounts may decrease, because other programs on the host may remove their own mounts in the meantime.
    t.ok(mounts <= before.mounts, `${mounts} mounts, and ${before.mounts} before`);
    t.match(before, others);
    t.same(files, []);
    t.same(temporaryFiles, []);
    t.ok(killsWithPods >= times / 4, `pods ran at ${killsWithPods} of ${times} kills`);
  },
);
