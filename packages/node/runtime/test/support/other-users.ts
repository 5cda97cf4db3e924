/** Runs a test file again in another process, as another user: most people run pods without root, but CI is root. */
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import t from 'tap';

export interface OtherRun {
  readonly name: string;
  readonly skip: string | false;
  /** Words before the command. */
  readonly become: readonly string[];
  readonly env: NodeJS.ProcessEnv;
}

export const isRoot = process.getuid?.() === 0;

/** Whether containers in a sandbox can have more than one user. The run as root tells its runs as others. */
export const hasOtherUsers = isRoot || process.env['FLOTILLA_TEST_RANGE'] === 'yes';

export const plainUid = '65533';

const as = (uid: string): readonly string[] => ['setpriv', `--reuid=${uid}`, `--regid=${uid}`, '--clear-groups'];

/** A user without a range in /etc/subuid. Only root can become that user. */
export function plainUser(): OtherRun {
  const become = as(plainUid);
  const canRead = spawnSync('env', [...become, 'test', '-r', fileURLToPath(import.meta.url)]).status === 0;
  return {
    name: 'as a user without others',
    skip: !canRead && 'other users can’t read the tests here',
    become,
    env: {},
  };
}

/** The first user with a range in /etc/subuid. Only root can become that user. */
export function userWithRange(): OtherRun {
  const [lent = ''] = readFileSync('/etc/subuid', 'utf8').split(':');
  const uid = spawnSync('id', ['-u', lent], { encoding: 'utf8' }).stdout.trim();
  const unlent = uid === '' && process.env['CI'] !== 'true' && 'needs a user with a range in /etc/subuid';
  const env = { FLOTILLA_TEST_RANGE: 'yes' };
  return { name: 'as a user who is lent others', skip: plainUser().skip || unlent, become: as(uid), env };
}

/** @param url that of the test file */
export async function runAgain(url: string, { name, skip, become, env }: OtherRun): Promise<void> {
  if (skip !== false) {
    await t.test(name, { skip }, () => undefined);
    return;
  }
  // Hooks of tap would write beside the tests.
  const command = ['-u', 'NODE_OPTIONS', ...become, process.execPath, ...process.execArgv, fileURLToPath(url)];
  await t.spawn('env', command, { name, env: { ...process.env, HOME: '/nonexistent', ...env } });
}
