/**
 * Tests that `spawn` leaks no file descriptors. It runs `support/child-process-cases.ts` once for each wrapper
 * interpreter (Perl, bash and BusyBox), in a process that has inheritable descriptors open.
 */
import { spawnSync } from 'node:child_process';
import { closeSync, openSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { machineHas, needs } from './support/machine-abilities.ts';
import t from 'tap';

const cases = fileURLToPath(new URL('./support/child-process-cases.js', import.meta.url));
const secret = openSync(cases, 'r');
t.teardown(() => closeSync(secret));

/**
 * The stdio of the test process, with extra open descriptors at 7, 40 and 300. Node marks its first 16 descriptors
 * close-on-exec at startup, so only the higher ones can leak.
 */
const stdio = Array.from({ length: 301 }, (_, fd) => (fd < 3 ? 'pipe' : [7, 40, 300].includes(fd) ? secret : 'ignore'));

/** Runs Node in a mount namespace in which the given programs are not executable. */
function nodeWithout(programs: readonly string[], args: readonly string[]) {
  const hide = programs.map(
    (name) => `for p in /usr/bin/${name} /bin/${name}; do [ ! -x $p ] || mount --bind /dev/null $p; done;`,
  );
  const unshare = [
    ...(machineHas('the right to mount') ? [] : ['--map-root-user']),
    '--mount',
    'sh',
    '-ec',
    `${hide.join(' ')} exec "$@"`,
    'sh',
  ];
  const options = { stdio, env: { PATH: '/usr/bin:/bin' }, encoding: 'utf8' } as const;
  return programs.length === 0
    ? spawnSync(process.execPath, args, options)
    : spawnSync('unshare', [...unshare, process.execPath, ...args], options);
}

const noHiding = needs('user namespaces').skip;

for (const [interpreter, hidden, skip] of [
  ['perl', [], needs('Linux', 'perl', 'GNU coreutils').skip],
  ['bash', ['perl'], noHiding || needs('bash').skip],
  ['busybox', ['perl', 'bash'], noHiding || needs('busybox').skip],
] as const) {
  await t.test(
    `spawn with the ${interpreter} wrapper leaks no file descriptors and otherwise behaves like Node's spawn`,
    { skip },
    async (t) => {
      const { status, stderr } = nodeWithout(hidden, [cases, interpreter]);
      t.same({ status, stderr }, { status: 0, stderr: '' });
    },
  );
}

await t.test(
  'spawn fails with an error that names perl, bash and busybox if none of them is installed',
  { skip: noHiding },
  async (t) => {
    const { status, stderr } = nodeWithout(['perl', 'bash', 'busybox'], [cases]);
    t.equal(status, 1);
    t.match(stderr, /install perl, bash or busybox/);
  },
);
