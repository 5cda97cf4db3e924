/**
 * Runs the end-to-end tests of local clusters again under the hostile profile, a deliberately unfriendly shell
 * environment. Their home and state directories are on ramfs, which has no extended attributes, no `fallocate` and no
 * reported size. CI runs only `hostile-shell.long.test.ts` with this profile.
 */
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { commandFor } from '../../support/runner/command.ts';
import { runCommand } from '../../support/cluster.ts';

const files = [
  'compose/compose',
  'lifecycle/daily-clusters',
  'lifecycle/dev-loop',
  'lifecycle/graceful-stop',
  'lifecycle/project-state',
  'lifecycle/second-day',
  'networking/machine-access',
].map((name) => `test/e2e/${name}.long.test.ts`);

const onRamfs = `export TMPDIR=$(mktemp -d) XDG_STATE_HOME
trap 'umount --lazy "$TMPDIR"; rmdir "$TMPDIR"' EXIT
mount -t ramfs -o mode=1777,nosuid,nodev none "$TMPDIR"
XDG_STATE_HOME=$TMPDIR/state
mkdir -p -m 777 "$XDG_STATE_HOME/flotilla/clusters" "$XDG_STATE_HOME/flotilla/projects"
"$@"`;

const preload = `NODE_OPTIONS=--import=${new URL('../../support/hostile-preload.js', import.meta.url).href}`;
const skip = fullSizeOnly.skip || (process.getuid?.() !== 0 && 'only root can mount the file system');

await t.test(
  'the end-to-end tests of local clusters pass with an unusual umask, ulimits and environment variables, and with cluster state on ramfs',
  { skip },
  async (t) => {
    for (const file of files) {
      const command = commandFor([file]);
      // The command begins with `env` and its `-u` options, so the NODE_OPTIONS assignment is inserted after the last of
      // those.
      const hostile = command.toSpliced(command.lastIndexOf('-u') + 2, 0, preload);
      const env = { ...process.env, SIZE: 'small', TAP_GREP: undefined, TAP_TIMEOUT: '0' };
      await t.test(file, async (t) => {
        const args = ['--mount', 'sh', '-ec', onRamfs, 'sh', ...hostile];
        const { code, stdout, stderr } = await runCommand('unshare', args, { env });
        t.equal(code, 0, 'all its tests pass', { output: stdout + stderr });
        t.match(stdout, /^# \{ total: \d+, pass: [1-9]/m);
      });
    }
  },
);
