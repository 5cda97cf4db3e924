/**
 * Tests the checks of a local cluster's environment variables, resource limits and file system, and the lock that
 * serializes commands.
 */
import { onOwnMachine, sh } from '@flotilla/linux/test/support/own-machine';
import { chownSync, existsSync, readdirSync, renameSync, statSync, utimesSync } from 'node:fs';
import { join } from 'node:path';
import { systemClock } from '@flotilla/base';
import { stateDirectory } from '@flotilla/cluster';
import { createDirectory, describeFailure } from '@flotilla/base/test/support/bench';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t from 'tap';
import { clusterEnvironment, isClusterEnvironment, settlePathVariables } from '../dist/machine/environment.js';
import { checkFileSystem, requireUsableFileSystem } from '../dist/machine/file-system.js';
import { checkLimits, planSoftLimits } from '../dist/machine/limits.js';
import { findLockHolders, lockCluster } from '../dist/state/cluster-lock.js';

void t.test('clusterEnvironment keeps only the Node.js options from the shell that the cluster needs', async (t) => {
  const kept = { PATH: '/a', HTTPS_PROXY: 'p', NODE_EXTRA_CA_CERTS: '/ca', NODE_ENV: 'test' };
  const yarn = '--require "/my project/.pnp.cjs" --experimental-loader file:///p/.pnp.loader.mjs';
  const cases = [
    [kept, kept],
    [{ NODE_OPTIONS: '--inspect --max-old-space-size=64 --require /agent.js' }, {}],
    [{ NODE_OPTIONS: '--inspect --use-system-ca' }, { NODE_OPTIONS: '--use-system-ca' }],
    [{ NODE_OPTIONS: yarn }, { NODE_OPTIONS: yarn }],
    [{ NODE_TLS_REJECT_UNAUTHORIZED: '0', UV_THREADPOOL_SIZE: '1', NODE_DEBUG: '*' }, {}],
    [
      { NODE_OPTIONS: '--inspect', FLOTILLA_NODE_OPTIONS: '--cpu-prof' },
      { NODE_OPTIONS: '--cpu-prof', FLOTILLA_NODE_OPTIONS: '--cpu-prof' },
    ],
  ] as const;
  for (const [given, wanted] of cases) {
    t.strictSame(clusterEnvironment(given), wanted);
    t.equal(isClusterEnvironment(given), JSON.stringify(given) === JSON.stringify(wanted));
    t.ok(isClusterEnvironment(wanted), 'a restart is never repeated');
  }
});

void t.test(
  'settlePathVariables makes relative certificate paths absolute, so that they survive a change of working directory',
  async (t) => {
    const given = { SSL_CERT_FILE: 'ca.pem', SSL_CERT_DIR: 'certs::/etc/ssl/certs' };
    t.intercept(process, 'env', { value: { ...process.env, ...given } });
    settlePathVariables();
    t.hasStrict(process.env, {
      SSL_CERT_FILE: join(process.cwd(), 'ca.pem'),
      SSL_CERT_DIR: `${join(process.cwd(), 'certs')}::/etc/ssl/certs`,
    });
  },
);

void t.test(
  'planSoftLimits raises soft resource limits, and checkLimits reports the limits that are still too low',
  async (t) => {
    const usual = 'Max stack size  8388608  unlimited  bytes\nMax open files  4096  4096  files\n';
    t.strictSame([planSoftLimits(usual), planSoftLimits(''), checkLimits(usual).lack], [[], [], undefined]);
    const soft =
      'Max cpu time  5  unlimited  seconds\nMax stack size  unlimited  unlimited  bytes\nMax processes  9  5000  processes\n';
    t.strictSame(planSoftLimits(soft), ['--cpu=unlimited:', '--stack=8388608:', '--nproc=5000:']);
    t.equal(
      checkLimits('Max file size  512  512  bytes\nMax open files  256  256  files\n').found,
      'file size is limited to 512 (ulimit -f), open files is limited to 256 (ulimit -n)',
    );
  },
);

void t.test(
  'the state directory check rejects an unusable file system, and reports the features that a file system lacks',
  onOwnMachine(),
  async (t) => {
    const base = createDirectory(t, {});
    const mount = (name: string, options: string): string => {
      sh(`mkdir ${base}/${name}; mount ${options} none ${base}/${name}`);
      return join(base, name);
    };
    const refusal = (directory: string, mayUseSandbox = true) =>
      describeFailure(requireUsableFileSystem(join(directory, 'state'), { mayUseSandbox }));
    try {
      const poor = mount('poor', '-t ramfs -o noexec');
      t.equal(await refusal(poor), 'no failure');
      t.match((await checkFileSystem(poor, ['XDG_STATE_HOME'])).found, /lacks .*noexec\); support for overlayfs/);
      t.strictSame(readdirSync(poor), [], 'a probe leaves nothing behind');
      t.match(
        await refusal(mount('links', '-t tmpfs -o nosymfollow')),
        /^STATE_UNUSABLE: .* lacks symbolic links: set XDG/,
      );
      t.match(await refusal(mount('frozen', '-t tmpfs -o ro')), /^STATE_UNUSABLE: .*EROFS/);
      const full = mount('full', '-t tmpfs -o size=4k');
      sh(`mkdir ${full}/state; echo >${full}/file`);
      t.equal(await refusal(full), 'no failure');
      t.match(await refusal('/run'), 'a /run of their own');
      t.equal(await refusal('/run', false), 'no failure');
    } finally {
      sh(`umount ${base}/*`);
    }
  },
);

void t.test(
  'requireUsableFileSystem does not create probe files in a directory that another user owns',
  needs('other users'),
  async (t) => {
    const base = createDirectory(t, {});
    chownSync(base, 1234, 1234);
    utimesSync(base, 0, 0);
    await requireUsableFileSystem(join(base, 'state'), { mayUseSandbox: true });
    t.equal(statSync(base).mtimeMs, 0);
  },
);

void t.test(
  'lockCluster serializes commands on the same cluster, and a stale lock of a killed command does not block others',
  async (t) => {
    const base = createDirectory(t, {});
    const context = { clock: systemClock, signal: new AbortController().signal };
    const lock = (name: string, signal = context.signal) =>
      lockCluster(stateDirectory(name, base), 'up', { ...context, signal });
    const first = await lock('a');
    const second = lock('a');
    const other = await lock('b');
    t.strictSame(
      [first.hasWaited, other.hasWaited, findLockHolders(base, 'a')],
      [false, false, [{ command: 'up', pid: process.pid }]],
    );
    await t.rejects(lock('a', AbortSignal.abort(new Error('interrupted'))), { message: 'interrupted' });
    first.release();
    other.release();
    t.equal((await second).hasWaited, true);
    const [name = ''] = readdirSync(base);
    const stale = join(base, name.replace(/-\w+(-\w+)$/, '-another$1'));
    renameSync(join(base, name), stale);
    t.strictSame([findLockHolders(base), (await lock('a')).hasWaited, existsSync(stale)], [[], false, false]);
  },
);
