/** Tests Flotilla's backup code against the real `restic` program that is found in PATH. */
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { systemClock } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import { until } from '@flotilla/base/test/support/until';
import * as backups from '@flotilla/backup';
import t, { type Test } from 'tap';
import { makeRepositoryKeyCheap } from '../../support/restic.ts';
import { missingTools } from '../../support/tools.ts';

const context = { clock: systemClock, env: process.env, report: () => undefined, signal: new AbortController().signal };
const subject = { kind: 'claim', namespace: 'default', name: 'data', uid: 'u' } as const;
const label = (run: number) => ({ clusterId: 'one', run, subject });
const content = randomBytes(3_000_000);
const password = 'the password of the test';

async function backUp(restic: backups.Restic, run: number): Promise<void> {
  const stored = await backups.storeStream(restic, label(run), () => Readable.from([content]));
  await backups.confirmStream(restic, stored, { isEmpty: false });
}

async function readNewest(restic: backups.Restic): Promise<Buffer> {
  const newest = backups.chooseClaimBackup((await backups.readCatalog(restic)).backups, subject);
  return await buffer(backups.readBackup(restic, newest));
}

void t.test(
  'backups are stored in and read from a restic repository in a local directory',
  { skip: missingTools('restic') },
  async (t) => {
    const location = join(t.testdir(), 'repository');
    const access = { location, password, env: {} };
    const env = { ...process.env, RESTIC_REPOSITORY: location, RESTIC_PASSWORD: password };
    const locks = (): readonly string[] => readdirSync(join(location, 'locks')).filter((name) => name.length === 64);
    await backups.withRestic(access, context, async (restic) => {
      await t.rejects(backups.openRepository(restic), /has no repository in .*check that its disk is mounted/);
      await restic.run(['init']);
      makeRepositoryKeyCheap(location, password);
      await t.rejects(backups.withRestic({ ...access, password: 'wrong' }, context, backups.readCatalog), {
        code: 'WRONG_PASSWORD',
      });
      await backUp(restic, 1);

      await t.test(
        'a backup whose data stream fails or is cut short is not listed as a backup in the restic repository',
        async (t) => {
          async function* broken(): AsyncGenerator<Buffer> {
            yield content.subarray(0, 2_000_000);
            await Promise.reject(new Error('the node is gone'));
          }
          await t.rejects(backups.storeStream(restic, label(2), broken), /the node is gone/);
          t.same(locks(), [], 'restic has removed its lock');
          // Store a truncated stream without confirming it. This is what restic sees when the process that feeds it is
          // killed: the input simply ends.
          await backups.storeStream(restic, label(3), () => Readable.from([content.subarray(0, 1_000)]));
          t.match(await backups.readCatalog(restic), {
            backups: { length: 1 },
            leftovers: { length: 1, 0: { run: 3 } },
          });
        },
      );

      await t.test(
        "another restic process's lock blocks pruning but not backups, and is removed once it is stale",
        async (t) => {
          const other = spawn('restic', ['backup', '--stdin', '--no-cache'], {
            env,
            stdio: ['pipe', 'ignore', 'ignore'],
          });
          t.teardown(() => void other.kill('SIGKILL'));
          await until('the other restic has its lock', () => locks().length > 0);
          await backUp(restic, 4);
          const { forget } = backups.planRetention(await backups.readCatalog(restic), { keep: 1, run: 4 });
          await t.rejects(backups.forgetSnapshots(restic, forget), { code: 'REPOSITORY_LOCKED' });
          other.kill('SIGKILL');
          await once(other, 'exit');
          await backups.forgetSnapshots(restic, forget);
          t.match(await backups.readCatalog(restic), {
            backups: { length: 1, 0: { run: 4 } },
            leftovers: { length: 0 },
          });
          t.ok((await readNewest(restic)).equals(content));
        },
      );

      await t.test('the check finds a lost file, and the documented repair makes backups restorable', async (t) => {
        const check = () => backups.checkRepository(restic, { index: 1, count: 30 });
        await check();
        await runProgram(['find', join(location, 'data'), '-type', 'f', '-size', '+100k', '-delete']);
        await backUp(restic, 5);
        await t.rejects(check(), { code: 'REPOSITORY_DAMAGED' });
        await restic.run(['rebuild-index']);
        await backUp(restic, 6);
        await check();
        t.ok((await readNewest(restic)).equals(content));
      });

      await t.test('reading a backup from a damaged restic repository fails with RESTIC_FAILED', async (t) => {
        const packs = readdirSync(join(location, 'data'), { recursive: true, encoding: 'utf8' }).map((name) =>
          join(location, 'data', name),
        );
        const large = packs
          .filter((path) => /\w{64}$/.test(path))
          .filter((path) => readFileSync(path).length > 100_000);
        for (const path of large)
          await runProgram([
            'sh',
            '-c',
            'chmod u+w "$1"; printf damage | dd of="$1" bs=1 seek=50000 conv=notrunc',
            'sh',
            path,
          ]);
        await t.rejects(readNewest(restic), { code: 'RESTIC_FAILED' });
        await t.rejects(backups.checkRepository(restic, { index: 1, count: 1 }), { code: 'REPOSITORY_DAMAGED' });
      });
    });
  },
);

void t.test('withRestic fails with installation instructions when restic is not installed', async (t) => {
  const access = { location: '/nowhere', password, env: { PATH: t.testdir() } };
  await t.rejects(
    backups.withRestic(access, context, backups.openRepository),
    /restic is not installed.*apt install restic/,
  );
});

/** Serves SFTP on loopback, with one `sshd -i` for each connection. */
async function startSftp(t: Test, directory: string): Promise<{ port: number; sshKey: string; sshKnownHosts: string }> {
  const path = (name: string): string => join(directory, name);
  for (const name of ['host', 'user'])
    await runProgram(['ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-f', path(name)]);
  const config = [
    `HostKey ${path('host')}`,
    `AuthorizedKeysFile ${path('user.pub')}`,
    'StrictModes no',
    'UsePAM no',
    'Subsystem sftp internal-sftp',
  ];
  writeFileSync(path('config'), config.join('\n'));
  // When it runs as root, sshd needs /run/sshd, so start it in a mount namespace with a private /run.
  const ownRun = ['unshare', '--mount', 'sh', '-ec', 'mount -t tmpfs run /run; mkdir /run/sshd; exec "$@"', 'sh'];
  const [file, ...args] = [...(process.getuid?.() === 0 ? ownRun : []), sshd, '-i', '-f', path('config')];
  const server = createServer({ pauseOnConnect: true }, (socket) => {
    spawn(file, args, { stdio: [socket, socket, 'ignore'] }).on('exit', () => socket.destroy());
  }).listen(0, '127.0.0.1');
  t.teardown(() => void server.close());
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  const sshKnownHosts = `[127.0.0.1]:${port} ${readFileSync(path('host.pub'), 'utf8')}`;
  return { port, sshKey: readFileSync(path('user'), 'utf8'), sshKnownHosts };
}

const sshd = '/usr/sbin/sshd';

void t.test(
  'backups to a restic repository over SFTP need only the configured SSH key and known host key',
  { skip: missingTools('restic', 'ssh', sshd) },
  async (t) => {
    const directory = t.testdir();
    mkdirSync(join(directory, 'ssh'));
    const { port, ...keys } = await startSftp(t, join(directory, 'ssh'));
    const access = {
      location: `sftp://${userInfo().username}@127.0.0.1:${port}/${directory}/repository`,
      password,
      env: {},
      ...keys,
    };
    await t.rejects(
      backups.withRestic({ ...access, sshKnownHosts: '' }, context, backups.openRepository),
      /ssh could not log in/,
    );
    await backups.withRestic(access, context, async (restic) => {
      await t.rejects(backups.openRepository(restic), { code: 'REPOSITORY_MISSING' });
      await restic.run(['init']);
      makeRepositoryKeyCheap(join(directory, 'repository'), password);
      await backUp(restic, 1);
      t.ok((await readNewest(restic)).equals(content));
    });
  },
);
