/**
 * Runs a test file again in a separate process as another user. Most people run pods without root, but CI runs as root.
 */
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { machineHas } from '@flotilla/base/test/support/machine-abilities';
import t from 'tap';

export interface OtherRun {
  readonly name: string;
  readonly skip: string | false;
  /** The command prefix that switches to the other user or environment, such as `setpriv --reuid=…`. */
  readonly become: readonly string[];
  readonly env: NodeJS.ProcessEnv;
}

/** True for root with all its rights, which root in a container lacks. */
export const isRoot = machineHas('other users') && machineHas('the right to mount');

/**
 * True if more than one uid is available to sandbox containers. That is the case for root, and for a user with
 * subordinate IDs. `FLOTILLA_TEST_RANGE` is set when root reruns the tests as such a user.
 */
export const hasOtherUsers = isRoot || process.env['FLOTILLA_TEST_RANGE'] === 'yes';

export const plainUid = '65533';

const as = (uid: string): readonly string[] => ['setpriv', `--reuid=${uid}`, `--regid=${uid}`, '--clear-groups'];

/** Describes a test run as a user without a range in /etc/subuid. Only root can switch to that user. */
export function plainUser(): OtherRun {
  const become = as(plainUid);
  const canRead = spawnSync('env', [...become, 'test', '-r', fileURLToPath(import.meta.url)]).status === 0;
  return {
    name: 'as a user without subordinate IDs',
    skip: !canRead && 'other users can’t read the tests here',
    become,
    env: {},
  };
}

/** Describes a test run as the first user who has a range in /etc/subuid. Only root can switch to that user. */
export function userWithRange(): OtherRun {
  const [lent = ''] = readFileSync('/etc/subuid', 'utf8').split(':');
  const uid = spawnSync('id', ['-u', lent], { encoding: 'utf8' }).stdout.trim();
  const unlent = uid === '' && process.env['CI'] !== 'true' && 'needs a user with a range in /etc/subuid';
  const env = { FLOTILLA_TEST_RANGE: 'yes' };
  return { name: 'as a user with subordinate IDs', skip: plainUser().skip || unlent, become: as(uid), env };
}

/**
 * Runs a test file again as a subtest, with the given user and environment.
 * @param url the URL of the test file, usually `import.meta.url`
 */
export async function runAgain(url: string, { name, skip, become, env }: OtherRun): Promise<void> {
  if (skip !== false) {
    await t.test(name, { skip }, () => undefined);
    return;
  }
  // NODE_OPTIONS is unset because tap's hooks would try to write files next to the tests as the other user.
  const command = ['-u', 'NODE_OPTIONS', ...become, process.execPath, ...process.execArgv, fileURLToPath(url)];
  await t.spawn('env', command, { name, env: { ...process.env, HOME: '/nonexistent', ...env } });
}
