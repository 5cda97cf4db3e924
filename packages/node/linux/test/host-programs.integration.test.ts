/**
 * Tests user namespaces and subordinate IDs, the lookup of required host programs, the systemd helpers, and cleanup
 * hooks.
 */
import { until } from '@flotilla/base/test/support/until';
import { coverDirectory, coverFile, hideProgram, onOwnMachine, sh, standIn } from './support/own-machine.ts';
import { spawn } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { once } from 'node:events';
import t, { type Test } from 'tap';
import {
  listChildProcesses,
  hasSubordinateRanges,
  hasSystemd,
  identifyChild,
  isInstalled,
  isRootOfMachine,
  missingPackages,
  unshareCommand,
  nodeArchitecture,
  nodeOperatingSystem,
  registerCleanupHook,
  subordinateIdsRemedy,
  systemctl,
  toolEnvironment,
  unitArgument,
  unitString,
  userName,
  userNamespaceOf,
  usermodCommand,
} from '@flotilla/linux';
import { createDirectory, createFiles, describeFailure, override } from '@flotilla/base/test/support/bench';

const options = onOwnMachine();
const allIds = '         0          0 4294967295\n';
const rootless = '         0       1000          1\n         1     100000      65536\n';

/** Makes this process appear to be root in a user namespace that the user alice has created. */
function becomeAlice(t: Test) {
  const passwd = 'root:x:0:0::/root:/bin/sh\nalice:x:1000:1000::/home/alice:/bin/sh\n';
  // Mounting a fake directory over /etc breaks the programs that are symlinks through /etc/alternatives, but these
  // tests run none of those.
  coverDirectory(t, '/etc', { passwd });
  return {
    setUids: coverFile(t, `/proc/${process.pid}/uid_map`, rootless),
    setGids: coverFile(t, `/proc/${process.pid}/gid_map`, rootless),
  };
}

t.test(
  "userNamespaceOf derives an identifier for a process's user namespace from the namespace's uid mapping",
  options,
  async (t) => {
    const { setUids } = becomeAlice(t);
    for (const [map, id, hasOtherUsers] of [
      [allIds, 'machine', true],
      [rootless, '0-1000-1_1-100000-65536', true],
      ['0 1000 1\n', '0-1000-1', false],
      ['0 1000 2\n', '0-1000-2', true],
      ['10 0 4294967295\n', '10-0-4294967295', true],
    ] as const) {
      setUids(map);
      t.hasStrict(userNamespaceOf(identifyChild(process.pid)), { id, hasOtherUsers }, id);
    }
  },
);

t.test(
  'checkIds rejects an ID beyond the smaller of the uid and gid maps, and suggests a usermod command',
  options,
  async (t) => {
    const { setGids } = becomeAlice(t);
    const check = (ids: readonly number[]) => () => userNamespaceOf(identifyChild(process.pid)).checkIds(ids);
    t.doesNotThrow(check([0, 65_536]));
    t.throws(check([0, 65_537, 5]), {
      code: 'ID_NOT_MAPPED',
      message:
        'user or group 65537 is beyond the subordinate ids of alice: use an id below 65537, or run ' +
        '"sudo usermod --add-subuids 100000-165537 --add-subgids 100000-165537 alice" and restart Flotilla',
    });
    setGids('0 1000 1\n');
    t.throws(check([1]), { message: /use an id below 1,/ });
  },
);

t.test(
  'UserNamespace.command wraps a command in nsenter for an ordinary user, but not for root',
  options,
  async (t) => {
    const users = userNamespaceOf(identifyChild(process.pid));
    t.strictSame([users.command(['tar', '-x']), unshareCommand()], [['tar', '-x'], ['unshare']]);
    override(t, process, 'getuid', () => 1000);
    const enter = ['nsenter', `--user=/proc/${process.pid}/ns/user`, '--preserve-credentials'];
    t.strictSame(users.command(['tar', '-x']), [...enter, 'tar', '-x']);
  },
);

t.test(
  "for root in a user namespace, isRootOfMachine is false and userName returns the name of the namespace's creator",
  options,
  async (t) => {
    const { setUids } = becomeAlice(t);
    const describe = () => [isRootOfMachine(), userName()];
    t.strictSame(describe(), [false, 'alice']);
    setUids('1 100000 65536\n0 1234 1\n');
    t.strictSame(describe(), [false, '1234'], 'a user without an account is named by the uid');
    setUids(allIds);
    t.strictSame(describe(), [true, 'root']);
    createFiles('/etc', { passwd: '', 'nsswitch.conf': 'passwd: files\n' });
    t.strictSame(describe(), [true, '0']);
    setUids(rootless);
    override(t, process, 'platform', 'darwin');
    t.equal(isRootOfMachine(), true, 'other systems have no user namespaces');
    override(t, process, 'getuid', () => 1000);
    t.equal(isRootOfMachine(), false);
  },
);

t.test(
  "usermodCommand suggests a subordinate ID range that overlaps no other user's, and extends the user's existing range if possible",
  options,
  async (t) => {
    becomeAlice(t);
    const add = (range: string): string => `--add-subuids ${range} --add-subgids ${range} alice`;
    const remove = (range: string): string => `--del-subuids ${range} --del-subgids ${range}`;
    t.equal(
      subordinateIdsRemedy(),
      `install the package uidmap, and give alice a range in /etc/subuid and /etc/subgid: sudo usermod ${add('100000-165535')}`,
    );
    const cases = {
      'bob:99000:1000\ncarol:101000:500\n# dave:100000:10 is gone\n': add('100000-100999'),
      'bob:99000:1001\n': add('100001-101000'),
      'carol:200000:10\nbob:100999:500\n': add('200010-201009'),
      'alice:300000:10\n': `${remove('300000-300009')} ${add('300000-300999')}`,
      'alice:300000:10\nbob:300010:90\n': `${remove('300000-300009')} ${add('300100-301099')}`,
    };
    for (const [lines, expected] of Object.entries(cases)) {
      createFiles('/etc', { subuid: lines, subgid: lines });
      t.equal(usermodCommand(1000), `sudo usermod ${expected}`);
    }
  },
);

t.test('hasSubordinateRanges is true only if both /etc/subuid and /etc/subgid list the user', options, async (t) => {
  becomeAlice(t);
  t.equal(hasSubordinateRanges(), false);
  createFiles('/etc', { subuid: 'alice:100000:10\nalice:200000:10\n', subgid: 'bob:100000:10\n' });
  t.equal(hasSubordinateRanges(), false);
  createFiles('/etc', { subgid: 'bob:100000:10\nalice:200000:10\n' });
  t.equal(hasSubordinateRanges(), true);
});

t.test(
  'subordinate IDs are mapped only if a trial run of unshare succeeds, and the trial runs only once',
  options,
  async (t) => {
    override(t, process, 'getuid', () => 1000);
    const [plain, mapping] = ['--user --map-root-user true', '--user --map-root-user --map-auto true'];
    const cases = [
      ['true', ['--map-auto'], [plain, mapping]],
      ['[ "$3" != --map-auto ]', [], [plain, mapping]],
      ['false', [], [plain]],
    ] as const;
    for (const [index, [verdict, flags, trials]] of cases.entries()) {
      standIn(t, 'unshare', `echo "$*" >> /run/trials-${index}; ${verdict}`);
      // Import a fresh instance of the module for each case, because the module caches the result of its trial run of
      // `unshare`.
      const url = new URL(`../dist/user-namespace.js?${index}`, import.meta.url).href;
      const fresh = (await import(url)) as typeof import('../dist/user-namespace.js');
      t.strictSame(fresh.unshareCommand(), ['unshare', '--user', '--map-root-user', ...flags]);
      t.equal(fresh.hasSubordinateIds(), flags.length > 0);
      t.strictSame(sh(`cat /run/trials-${index}`).split('\n'), trials);
    }
  },
);

t.test('toolEnvironment contains only the system PATH and the C locale', async (t) => {
  const PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';
  t.strictSame(toolEnvironment(), { PATH, LC_ALL: 'C' });
});

t.test('missingPackages reports the package of each missing program, without duplicates', options, async (t) => {
  t.strictSame([missingPackages(), isInstalled('sh'), isInstalled('absent')], [[], true, false]);
  t.strictSame(missingPackages({ absent: 'extras', 'also-absent': 'extras', sh: 'dash' }), ['extras']);
  const packages = { unshare: 'util-linux', nsenter: 'util-linux', prlimit: 'util-linux', setpriv: 'util-linux' };
  for (const [program, name] of Object.entries({ ...packages, ip: 'iproute2', perl: 'perl' })) {
    await t.test(program, async (t) => {
      hideProgram(t, program);
      t.strictSame(missingPackages(), [name]);
    });
  }
});

t.test("nodeOperatingSystem and nodeArchitecture use Go's names for the platform", options, async (t) => {
  const machines: Record<string, string> = { x86_64: 'amd64', aarch64: 'arm64' };
  t.strictSame([nodeOperatingSystem, nodeArchitecture], ['linux', machines[sh('uname -m')] ?? process.arch]);
});

t.test(
  "hasSystemd checks that /run/systemd/system exists, and the systemctl wrapper returns the command's stdout or throws with its stderr",
  options,
  async (t) => {
    t.equal(hasSystemd(), false);
    mkdirSync('/run/systemd/system', { recursive: true });
    t.equal(hasSystemd(), true);
    standIn(t, 'systemctl', '[ "$1" = show ] || { echo "Unit $2 not found." >&2; exit 5; }; echo "$2 is active"');
    t.equal(await systemctl('show', 'flotilla'), 'flotilla is active');
    const failure = await describeFailure(systemctl('start', 'other'));
    t.equal(failure, 'SYSTEMD_FAILED: systemctl start other failed: Unit other not found.');
  },
);

t.test(
  'unitString and unitArgument quote text for a systemd unit file and escape % specifiers, but only unitArgument escapes $ variables',
  async (t) => {
    t.equal(unitString('a "b" \\ 100% %h $HOME\n'), '"a \\"b\\" \\\\ 100%% %%h $HOME\\n"');
    t.equal(unitArgument('%h $A $B'), '"%%h $$A $$B"');
  },
);

t.test(
  "a cleanup hook's shell ignores SIGTERM, and runs the hook's script only once even if execute is called twice",
  options,
  async (t) => {
    const file = join(createDirectory(t), 'with space');
    writeFileSync(file, 'before ');
    const before = listChildProcesses(process.pid);
    const hook = registerCleanupHook('printf "%s " "$2" "$LC_ALL" >> "$1"', [file, 'cleaned']);
    const [shell = 0] = listChildProcesses(process.pid).filter((pid) => !before.includes(pid));
    // Wait until the shell has set its trap: the mask 4003 means that SIGHUP, SIGINT and SIGTERM are ignored.
    await until(() => /^SigIgn:\t\w*4003$/m.test(readFileSync(`/proc/${shell}/status`, 'utf8')));
    process.kill(-shell, 'SIGTERM');
    t.equal(readFileSync(file, 'utf8'), 'before ');
    await hook.execute();
    await hook.execute();
    t.equal(readFileSync(file, 'utf8'), 'before cleaned C ');
  },
);

t.test(
  'a cleanup hook does not keep its owner process alive, and runs after that process has exited',
  options,
  async (t) => {
    const file = join(createDirectory(t), 'cleaned');
    const module = new URL('../dist/cleanup-hook.js', import.meta.url).href;
    const script = `(await import('${module}')).registerCleanupHook(': > "$1"', ['${file}'])`;
    const owner = spawn(process.execPath, ['--input-type=module', '-e', script], { stdio: 'ignore' });
    t.strictSame(await once(owner, 'exit'), [0, null]);
    await until(() => existsSync(file));
  },
);
