/** Tests how restic is invoked, and how its failures and repository locks are handled. */
import { existsSync, writeFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { resolve } from 'node:path';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { OperatingError } from '@flotilla/base';
import { createSteppedClock, minute, noon } from '@flotilla/base/test/support/clocks';
import { createDirectory, describeFailure } from '@flotilla/base/test/support/bench';
import { errorCodeOf } from '@flotilla/base';
import { awkwardTexts } from '@flotilla/base/test/support/awkward-texts';
import t, { type Test } from 'tap';
import { type RepositoryAccess, readRepositoryAccess, redactSecrets } from '../dist/repository/access.js';
import { retryWhileLocked } from '../dist/repository/locks.js';
import {
  confirmStream,
  forgetSnapshots,
  openRepository,
  readBackup,
  readCatalog,
  storeStream,
} from '../dist/repository/repository.js';
import { type Restic, sftpOption, withRestic } from '../dist/repository/restic.js';
import { createContext } from './support/context.ts';
import { installRestic } from './support/restic.ts';

const context = createContext();
const label = { clusterId: 'c', run: 1, subject: { kind: 'cluster' } } as const;
const bytes = (content: string) => Readable.from([Buffer.from(content)]);

function withScript<T>(
  t: Test,
  script: string | undefined,
  use: (restic: Restic) => Promise<T>,
  changes: Partial<RepositoryAccess> = {},
): Promise<T> {
  const { env, access } = installRestic(t, script);
  return withRestic(
    { ...access, ...changes },
    {
      ...context,
      env: { ...env, HTTPS_PROXY: 'proxy', no_proxy: 'lan', MY_HTTP_PROXY: 'x', http_proxy_user: 'x', TOKEN: 'x' },
    },
    use,
  );
}

t.test(
  "readRepositoryAccess reads a repository's credentials from the user's files, and rejects invalid flags",
  async (t) => {
    const directory = createDirectory(t, {
      password: ' secret\n',
      empty: '\n',
      env: '\uFEFF# keys\r\nexport AWS_KEY=a#$b=c # old\r\n\nMY_RESTIC_PASSWORD = "b #\nc"\nEMPTY= # none\nHASH=#1',
      broken: 'A=1\nB="open\n',
      reserved: 'RESTIC_REPOSITORY_FILE=x',
      key: 'KEY',
      hosts: 'HOSTS',
    });
    const [passwordFile, sshKey, sshKnownHosts] = ['password', 'key', 'hosts'].map((name) => `${directory}/${name}`);
    t.strictSame(
      readRepositoryAccess({
        repository: 'sftp:host:local:a',
        passwordFile,
        envFile: `${directory}/env`,
        sshKey,
        sshKnownHosts,
      }),
      {
        location: 'sftp:host:local:a',
        password: 'secret',
        env: { AWS_KEY: 'a#$b=c', MY_RESTIC_PASSWORD: 'b #\nc', EMPTY: '', HASH: '#1' },
        sshKey: 'KEY',
        sshKnownHosts: 'HOSTS',
      },
    );
    const locations = {
      'local:backups': resolve('backups'),
      '/mnt/a:b': '/mnt/a:b',
      './a:b': resolve('a:b'),
      's3:host/bucket': 's3:host/bucket',
    };
    for (const [repository, location] of Object.entries(locations))
      t.equal(readRepositoryAccess({ repository, passwordFile }).location, location);
    const noPassword = "--repository needs --password-file, a file that holds the repository's password";
    const notSftp = '--ssh-key and --ssh-known-hosts are for a repository that begins with sftp:';
    const cases = [
      [{ passwordFile: undefined }, noPassword],
      [{ passwordFile: `${directory}/empty` }, noPassword],
      [{ sshKey }, notSftp],
      [{ sshKnownHosts }, notSftp],
      [
        { envFile: `${directory}/reserved` },
        '--env-file must not set RESTIC_REPOSITORY_FILE: use --repository and --password-file instead',
      ],
      [{ envFile: `${directory}/broken` }, 'line 2 of --env-file is not NAME=value'],
      [{ passwordFile: '/absent' }, "--password-file can't be read: ENOENT"],
      [{ envFile: '/absent' }, "--env-file can't be read: ENOENT"],
      [{ repository: 'sftp:a:b', sshKey: '/absent' }, "--ssh-key can't be read"],
      [{ repository: 'sftp:a:b', sshKnownHosts: '/absent' }, "--ssh-known-hosts can't be read"],
    ] as const;
    for (const [flags, message] of cases)
      t.match(
        await describeFailure(() => readRepositoryAccess({ repository: '/r', passwordFile, ...flags })),
        `INVALID_OPTIONS: ${message}`,
      );
    t.match(
      redactSecrets('eu-west-1 http://user:pass@host', { password: 'hunter22', env: { REGION: 'eu-west-1' } }),
      'eu-west-1 http://user:***@host',
    );
  },
);

t.test(
  "restic receives the repository's secrets and the proxy settings in its environment, but no unrelated variables",
  async (t) => {
    const script =
      'echo "$*|$RESTIC_REPOSITORY|$RESTIC_PASSWORD|$AWS_KEY|$HTTPS_PROXY|$no_proxy|$MY_HTTP_PROXY$http_proxy_user$TOKEN"';
    t.equal(
      await withScript(t, script, (restic) => restic.run(['check']), { location: 's3:b', env: { AWS_KEY: 'k' } }),
      'check --no-cache|s3:b|hunter22|k|proxy|lan|\n',
    );
  },
);

t.test(
  'restic gets an ssh command for an SFTP repository, and the private key files are deleted after the session',
  async (t) => {
    const script = `echo "$*"; for file in $(echo "$*" | grep -o "/[^'=]*flotilla-ssh-[^']*"); do cat $file; ls -l $file | cut -c1-10; done`;
    const run = (changes: object) => withScript(t, script, (restic) => restic.run([]), changes);
    const common = "--no-cache --option sftp.command='ssh' '-o' 'BatchMode=yes' '-o' 'ServerAliveInterval=15'";
    t.equal(await run({ location: 'sftp:me@nas:/backups' }), `${common} 'me@nas' '-s' 'sftp'\n`);
    t.equal(await run({ location: 'sftp://[::1]/backups' }), `${common} '::1' '-s' 'sftp'\n`);
    const output = await run({
      location: 'sftp://me%40home@nas:2222/backups',
      sshKey: 'KEY ',
      sshKnownHosts: 'HOSTS ',
    });
    const directory = /IdentityFile=(.*?)\/key/.exec(output)?.[1] ?? '';
    t.equal(
      output.replaceAll(directory, ''),
      `${common} '-o' 'IdentitiesOnly=yes' '-o' 'IdentityFile=/key' '-o' 'UserKnownHostsFile=/known_hosts' '-p' '2222' '-l' 'me@home' 'nas' '-s' 'sftp'\nKEY -rw-------\nHOSTS -rw-------\n`,
    );
    t.notOk(existsSync(directory));
  },
);

t.test(
  'restic failures are mapped to error codes by their messages, and secrets are redacted from those messages',
  async (t) => {
    const cases = {
      'Fatal: wrong password or no key found': 'WRONG_PASSWORD: the password does not open the repository',
      'repository is already locked': 'REPOSITORY_LOCKED: restic: repository is already locked',
      'Fatal: repository contains errors': 'REPOSITORY_DAMAGED: restic: Fatal: repository contains errors',
      ...Object.fromEntries(
        Object.entries({
          'stat /r/config: no such file or directory': 'REPOSITORY_MISSING',
          'Lstat: file does not exist': 'REPOSITORY_MISSING',
          '<config/> does not exist': 'REPOSITORY_MISSING',
          'Stat: The specified key does not exist.': 'REPOSITORY_MISSING',
          'Stat: The specified bucket does not exist': 'REPOSITORY_MISSING',
          'Stat: The Access Key Id you provided does not exist in our records.': 'RESTIC_FAILED',
          'Stat: Access Denied.': 'RESTIC_FAILED',
          'unexpected HTTP response (401): 401 Unauthorized': 'RESTIC_FAILED',
        }).map(([reason, code]) => [
          `Fatal: unable to open config file: ${reason}\nIs there a repository at the following location?\ns3:host`,
          `${code}: restic: Fatal: unable to open config file: ${reason}`,
        ]),
      ),
      'unable to start the sftp session':
        'RESTIC_FAILED: ssh could not log in: check the address, --ssh-key and --ssh-known-hosts; restic: unable to start the sftp session',
      '1\n2\n 3 \n \n4\n5\n6\n7': 'RESTIC_FAILED: restic: 2 3 4 5 6 7',
      '': 'RESTIC_FAILED: restic: exit 3',
    };
    await withScript(t, 'echo "$1" >&2; exit 3', async (restic) => {
      for (const [output, expected] of Object.entries(cases))
        t.equal(await describeFailure(restic.run([output])), expected);
      t.strictSame(context.said(), []);
      t.notMatch(await describeFailure(restic.run(['hunter22 failed, retrying'])), 'hunter22');
      t.match(context.said().join(), /^restic: (?!hunter22).* failed, retrying$/);
    });
    t.equal(
      await describeFailure(withScript(t, 'kill -KILL $$', (restic) => restic.run([]))),
      'RESTIC_FAILED: restic: exit SIGKILL',
    );
    t.equal(
      await describeFailure(withScript(t, '', (restic) => restic.run([]), { env: { PATH: '/absent' } })),
      'RESTIC_MISSING: restic is not installed on this machine: install version 0.14 or later on every server, for example with `apt install restic`',
    );
  },
);

t.test(
  'restic is stopped when the signal is aborted, and never receives end-of-file if its input stream fails',
  async (t) => {
    const marker = `${createDirectory(t)}/complete`;
    async function* failing(): AsyncGenerator<Buffer> {
      yield Buffer.from('half');
      await Promise.reject(new OperatingError('CUT', 'the volume is gone'));
    }
    t.equal(
      await describeFailure(
        withScript(t, `while read -r line; do :; done; : > ${marker}`, (restic) =>
          restic.run([], { input: failing() }),
        ),
      ),
      'CUT: the volume is gone',
    );
    t.notOk(existsSync(marker));
    const [interrupt, clock, { env, access }] = [
      new AbortController(),
      createSteppedClock(),
      installRestic(t, "trap '' INT; echo started; exec sleep 600"),
    ];
    await withRestic(access, { ...context, env, clock }, async (restic) => {
      const output = restic.stream([], { signal: interrupt.signal });
      await output.next();
      interrupt.abort(new OperatingError('STOP', 'interrupted'));
      t.equal(await clock.asleep(), 10_000, 'it has time to remove its lock');
      await clock.wake();
      t.equal(await describeFailure(output.next()), 'STOP: interrupted');
    });
  },
);

t.test(
  'data written to restic counts as a backup only after confirmStream records it as complete, and readBackup rejects an incomplete read',
  async (t) => {
    await withScript(t, undefined, async (restic) => {
      const missing = `REPOSITORY_MISSING: this machine has no repository in ${restic.location}: check that its disk is mounted here`;
      for (const open of [openRepository, readCatalog]) t.equal(await describeFailure(open(restic)), missing);
      await restic.run(['init']);
      t.match(await openRepository(restic), /^repository-\d+$/);
      const stored = await storeStream(restic, label, () => bytes('123456'));
      t.hasStrict(stored, { clusterId: 'c', run: 1, sizeBytes: 6, addedBytes: 2 });
      t.strictSame(await readCatalog(restic), {
        backups: [],
        omissions: [],
        leftovers: [{ id: '0000000100000001', clusterId: 'c', run: 1 }],
      });
      await confirmStream(restic, stored, { isEmpty: true });
      const backup = {
        id: '0000000100000001',
        receiptId: '0000000200000002',
        ...label,
        takenMs: noon + 1_500,
        sizeBytes: 6,
        isEmpty: true,
      };
      t.strictSame(await readCatalog(restic), { backups: [backup], omissions: [], leftovers: [] });
      t.equal(await text(readBackup(restic, backup)), '123456');
      t.equal(
        await describeFailure(text(readBackup(restic, { ...backup, sizeBytes: 7 }))),
        `BACKUP_DAMAGED: backup ${backup.id} has 6 bytes instead of 7`,
      );
      await forgetSnapshots(restic, [backup.id]);
      t.strictSame(
        (await readCatalog(restic)).leftovers.map(({ id }) => id),
        [backup.receiptId],
      );
      writeFileSync(`${restic.location}/fail-forget`, 'must not run');
      await forgetSnapshots(restic, []);
    });
    for (const script of [
      'cat > /dev/null',
      `cat > /dev/null; echo '{"message_type":"summary","total_bytes_processed":5}'`,
    ])
      t.equal(
        await describeFailure(withScript(t, script, (restic) => storeStream(restic, label, () => bytes('123456')))),
        'RESTIC_FAILED: restic has exited without storing the whole stream',
      );
    t.strictSame(await withScript(t, 'echo null', readCatalog), { backups: [], omissions: [], leftovers: [] });
    t.equal(
      await describeFailure(withScript(t, undefined, readCatalog, { location: 'rest:https://me:pass@nas/' })),
      'REPOSITORY_MISSING: no repository was found at rest:https://me:***@nas/ (restic: Fatal: unable to open config file: no such file or directory)',
    );
  },
);

t.test(
  'retryWhileLocked removes stale restic locks immediately, and waits for locks that may still be in use',
  async (t) => {
    /**
     * Runs `retryWhileLocked` against a fake repository that is locked for the first `failures` attempts. If `lock` is
     * undefined, reading the lock fails.
     */
    const attemptWith = async (lock: object | undefined, failures: number, waitMs?: number) => {
      const [id, stepped, commands] = ['a'.repeat(64), createSteppedClock(), [] as string[]];
      const after: Restic['clock']['after'] = (...args) => {
        const timer = stepped.after(...args);
        void stepped.wake();
        return timer;
      };
      const answers: Record<string, string | undefined> = {
        'list locks --no-lock': `${id}\n`,
        [`cat lock ${id} --no-lock`]: JSON.stringify(lock),
      };
      const run = async (args: readonly string[]): Promise<string> => {
        if (args[0] === 'unlock') return String(commands.push(args.join(' ')));
        return answers[args.join(' ')] ?? (await Promise.reject(new Error('no such lock')));
      };
      const restic = { ...context, clock: { ...stepped, after }, run } as unknown as Restic;
      let attempts = 0;
      const locked = new OperatingError(
        'REPOSITORY_LOCKED',
        'restic: repository is already locked by PID 7 on nas by root',
      );
      const outcome = await describeFailure(
        retryWhileLocked(restic, () => (attempts++ < failures ? Promise.reject(locked) : Promise.resolve()), waitMs),
      );
      return { outcome, commands, waitedMs: stepped.monotonicMs(), said: context.said() };
    };
    const lock = (host: string, pid: number, ageMs = 0) => ({
      hostname: host,
      pid,
      time: new Date(noon - ageMs).toISOString(),
    });
    const removed = {
      outcome: 'no failure',
      commands: ['unlock'],
      waitedMs: 0,
      said: ['removing the locks that an interrupted restic has left in the repository'],
    };
    t.strictSame(await attemptWith(lock('nas', 7, 30 * minute + 1), 1), removed);
    t.strictSame(await attemptWith(lock(hostname(), 2 ** 30), 1), removed);
    if (process.platform === 'linux')
      t.strictSame(await attemptWith(lock(hostname(), process.pid), 1), {
        ...removed,
        commands: ['unlock --remove-all'],
      });
    const reason =
      'the repository is already locked by PID 7 on nas; if that restic no longer runs, `restic unlock --remove-all` removes its lock';
    const waiting = `waiting, because ${reason}`;
    t.strictSame(await attemptWith(lock('nas', 7), 31), {
      outcome: 'no failure',
      commands: [],
      waitedMs: 310_000,
      said: [waiting, waiting],
    });
    t.strictSame(await attemptWith(lock('nas', 7, 30 * minute), 1, 0), {
      outcome: `REPOSITORY_LOCKED: ${reason}`,
      commands: [],
      waitedMs: 0,
      said: [],
    });
    t.hasStrict(await attemptWith(undefined, 999), { outcome: `REPOSITORY_LOCKED: ${reason}`, waitedMs: 31 * minute });
  },
);

t.test('a restic that makes no progress is stopped, even if it ignores SIGINT', async (t) => {
  const { env, access } = installRestic(t, 'trap "" INT; exec sleep 1000');
  const clock = { ...context.clock, after: (_: number, callback: () => void) => context.clock.after(1, callback) };
  const silent: AsyncIterable<Uint8Array> = new Readable({ read: () => undefined });
  await withRestic(access, { ...context, env, clock }, async (restic) => {
    for (const [input, seconds] of [
      [bytes(''), 0.04],
      [bytes('x'.repeat(1e7)), 0.04],
      [silent, 0.2],
    ] as const)
      t.equal(
        await describeFailure(restic.run(['backup'], { input, stallMs: 40 })),
        `RESTIC_STALLED: restic backup made no progress for ${seconds} s`,
      );
  });
});

t.test("an SFTP repository's user reaches ssh as one argument, or is refused", async (t) => {
  /** Splits as restic does: first at commas and double quotes as CSV, and then at single quotes, which have no escape. */
  const wordsOf = (option: string) => /^sftp\.command=((?:'[^'",\r\n]*(?<!\\)' ?)+)$/.exec(option)?.[1]?.split("'");
  const isSafe = (location: string, word: string): boolean => {
    try {
      const option = sftpOption({ location, password: 'p', env: {} }, '/tmp');
      return wordsOf(option)?.filter((one) => one === word).length === 1 && !word.startsWith('-');
    } catch (error) {
      return errorCodeOf(error) === 'INVALID_OPTIONS';
    }
  };
  const users = awkwardTexts.filter((text) => !text.includes(':'));
  t.strictSame(
    users.filter((user) => !isSafe(`sftp:${user}@nas:/backups`, `${user}@nas`)),
    [],
  );
  t.match(sftpOption({ location: String.raw`sftp:CORP\a b@nas:/b`, password: 'p', env: {} }, '/tmp'), 'a b@nas');
});
