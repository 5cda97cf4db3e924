/** Builds the environment variables that each test file runs with. */
import { randomUUID } from 'node:crypto';
import { accessSync, chmodSync, constants, mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { findTemporaryDirectory } from '@flotilla/base';
import { programPath } from '../programs.ts';

/**
 * Matches the variables that point a client to a cluster. The README and the tutorials export them, and tests must not
 * inherit them. `ETCDCTL_PATH` is exempt, because it only tells the tests which etcdctl binary to run.
 */
const clusterVariable = /^(KUBECONFIG$|ETCDCTL_(?!PATH$)|FLOTILLA_(API|STORE)_)/;

/** Matches the variables that configure the programs under test. The two exceptions configure the tests. */
const shellPreference = /^(FORCE_COLOR|CDPATH|NODE_ENV|NODE_USE_ENV_PROXY|COMPOSE_(?!HISTORIES$).*|ETCD_(?!PATH$).*)$/;

/** The bytes that a temporary directory may take of a Unix socket's path, which has 104 on macOS. */
const maxTemporaryPathBytes = 20;

/**
 * Gives this process and its children the usual umask, and a temporary directory with a short path. That path has no
 * symlink, unlike /tmp on macOS, because tests compare it with the paths that processes report.
 * @throws Error if no such directory lets tests run their scripts
 */
export function useUsualDefaults(): void {
  process.umask(0o022);
  if (Buffer.byteLength(tmpdir()) > maxTemporaryPathBytes) process.env['TMPDIR'] = '/tmp';
  const found = [findTemporaryDirectory(), '/tmp', '/var/tmp'].find(allowsPrograms);
  if (found === undefined)
    throw new Error(
      `the tests can't run programs in ${tmpdir()}: set TMPDIR to a directory that is not mounted with noexec, and whose path has at most ${maxTemporaryPathBytes} bytes`,
    );
  const usable = realpathSync(found);
  if (usable !== tmpdir()) process.env['TMPDIR'] = usable;
}

function allowsPrograms(directory: string): boolean {
  const probe = join(directory, `flotilla-probe-${randomUUID()}`);
  try {
    writeFileSync(probe, '', { mode: 0o700, flag: 'wx' });
  } catch {
    return false;
  }
  try {
    accessSync(probe, constants.X_OK);
    return true;
  } catch {
    return false;
  } finally {
    rmSync(probe);
  }
}

/** Returns the environment variables that are the same for all files of a run. */
export function testEnvironment({ SIZE, SEED }: { readonly SIZE: string; readonly SEED: string }): NodeJS.ProcessEnv {
  // Append the directory of `make tools` to the PATH, so that tests find its kubectl if the machine has none.
  const PATH = [process.env['PATH'], join(programPath('kubernetes'), 'bin')].join(delimiter);
  const inherited = Object.entries(process.env).filter(
    ([name]) => !clusterVariable.test(name) && !shellPreference.test(name),
  );
  // Some tests install packages through the user's proxy, but gRPC clients would also use it for loopback.
  const no_grpc_proxy = 'localhost,127.0.0.0/8,127.0.0.1,::1';
  // Without GOGC, kubectl spends a third of its CPU time collecting garbage while it starts.
  const GOGC = '800';
  // The daemons of a small run end before optimized code has repaid its compilation. A full run uses their own tuning.
  const FLOTILLA_OPTIMIZE_LATE = SIZE === 'small' ? '1' : '';
  return { ...Object.fromEntries(inherited), SIZE, SEED, PATH, no_grpc_proxy, GOGC, FLOTILLA_OPTIMIZE_LATE };
}

/**
 * Calls `run` with an environment whose `$XDG_STATE_HOME` is a new temporary directory, which is removed afterwards.
 * `flotilla up` stores its clusters there, so each test file gets its own. The directory is writable by the other users
 * that tests run clusters as.
 */
export async function withStateHome<T>(
  env: NodeJS.ProcessEnv,
  run: (env: NodeJS.ProcessEnv) => Promise<T>,
): Promise<T> {
  const home = mkdtempSync(join(tmpdir(), 'flotilla-state-home-'));
  const shared = ['clusters', 'projects'].map((name) => join(home, 'flotilla', name));
  for (const path of shared) mkdirSync(path, { recursive: true });
  for (const path of ['.', 'flotilla']) chmodSync(join(home, path), 0o711);
  for (const path of shared) chmodSync(path, 0o777);
  return run({ ...env, XDG_STATE_HOME: home }).finally(() => rmSync(home, { recursive: true, maxRetries: 3 }));
}
