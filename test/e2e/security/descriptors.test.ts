/**
 * Tests that no process that `flotilla up` starts inherits the store's open files, or a file descriptor that
 * `flotilla up` itself inherited.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  closeSync,
  mkdtempSync,
  openSync,
  readFileSync,
  readdirSync,
  readlinkSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import t from 'tap';
import { parse, stringify } from 'yaml';
import { errorCodeOf } from '@flotilla/base';
import { fullSizeOnlyUnless } from '@flotilla/base/test/support/test-run';
import { trySandbox } from '@flotilla/runtime';
import { flotillaCommand, runCommand } from '../../support/cluster.ts';
import { writeNodeWithoutNamespaces } from '../../support/no-namespaces.ts';
import { stateBaseOfProject } from '../../support/project-state.ts';
import { missingTools } from '../../support/tools.ts';
import { give, unprivilegedUser } from '../../support/unprivileged.ts';

const all = ['no config', 'single.yaml', 'local.yaml'].flatMap((config) =>
  ['sandbox', 'process'].flatMap((runtime) => ['root', 'an ordinary user'].map((user) => [config, runtime, user])),
);
const inCi = [
  'flotilla up leaks no descriptors: no config, sandbox runtime, as root',
  'flotilla up leaks no descriptors: single.yaml, process runtime, as an ordinary user',
  'flotilla up leaks no descriptors: local.yaml, sandbox runtime, as an ordinary user',
];

/**
 * A shell command that prints its open file descriptors. Descriptor 3 is always among them, because `ls` opens the
 * directory that it lists.
 */
const list = 'echo $(ls /proc/self/fd)';
const notes = '"${CONTAINER_ROOT:-/tmp}"';
const note = (name: string) => ({ exec: { command: ['sh', '-c', `${list} > ${notes}/${name}`] } });
const pod = {
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name: 'fds' },
  spec: {
    terminationGracePeriodSeconds: 0,
    containers: [
      {
        name: 'main',
        image: 'none',
        command: ['sh', '-c', `${list} > ${notes}/main; exec sleep 3600`],
        lifecycle: { postStart: note('hook') },
        startupProbe: { ...note('probe'), periodSeconds: 1 },
      },
    ],
  },
};

/**
 * Returns the text of a config from `cluster-configs/`, with its ports and addresses changed so that they do not
 * collide with other clusters on this machine.
 */
function shippedConfig(name: string): string {
  const source = readFileSync(new URL(`../../../cluster-configs/${name}`, import.meta.url), 'utf8');
  const second = 64 + Math.floor(Math.random() * 190);
  const moved = source.replace(
    /\b127\.\d(\d)\.0\.0\/16/g,
    (_, third: string) => `127.${second}.${Number(third) * 64}.0/18`,
  );
  const config = parse(moved, (key, value) => (/port$/i.test(String(key)) ? undefined : value)) as object;
  return stringify({ ...config, ports: 'auto' });
}

/**
 * Returns the result of `read`, or an empty array if the process or descriptor that it reads from `/proc` no longer
 * exists.
 */
function unlessGone<T>(read: () => readonly T[]): readonly T[] {
  try {
    return read();
  } catch (error) {
    if (['ENOENT', 'ESRCH'].includes(errorCodeOf(error) ?? '')) return [];
    throw error;
  }
}

function withDescendants(pid: string): readonly string[] {
  const children = unlessGone(() => readdirSync(`/proc/${pid}/task`)).flatMap((thread) =>
    unlessGone(() => readFileSync(`/proc/${pid}/task/${thread}/children`, 'utf8').match(/\d+/g) ?? []),
  );
  return [pid, ...children.flatMap(withDescendants)];
}

function openFiles(pid: string): readonly string[] {
  return unlessGone(() => readdirSync(`/proc/${pid}/fd`)).flatMap((fd) =>
    unlessGone(() => [readlinkSync(`/proc/${pid}/fd/${fd}`)]),
  );
}

const trial = await trySandbox();

for (const [config = '', runtime, userName] of all) {
  const title = `flotilla up leaks no descriptors: ${config}, ${runtime} runtime, as ${userName}`;
  const missing = runtime === 'sandbox' && !trial.works ? `${trial.reason}; ${trial.remedy}` : missingTools('kubectl');
  await t.test(title, { skip: fullSizeOnlyUnless(inCi.includes(title)).skip || missing }, async (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'flotilla-fds-'));
    const user = userName === 'root' ? {} : unprivilegedUser(flotillaCommand);
    give(directory, user);
    // To get the process runtime, use a Node.js wrapper that cannot create Linux namespaces. `flotilla up` then falls
    // back to that runtime.
    const node = runtime === 'process' ? writeNodeWithoutNamespaces(directory) : process.execPath;
    const env = { ...process.env, HOME: directory, XDG_STATE_HOME: '', KUBECONFIG: '' };
    const options = { ...user, cwd: directory, env };
    const kubectl = async (args: readonly string[], input = ''): Promise<string> => {
      const { code, stdout, stderr } = await runCommand('kubectl', args, { ...options, input });
      if (code !== 0) throw new Error(`kubectl ${args.join(' ')}: ${stderr}`);
      return stdout;
    };
    const flags = config === 'no config' ? [] : ['--config', config];
    if (flags.length > 0) writeFileSync(join(directory, config), shippedConfig(config), { mode: 0o644 });
    t.teardown(async () => {
      await runCommand(process.execPath, [flotillaCommand, 'down', ...flags], options);
      rmSync(directory, { recursive: true, force: true });
    });

    const secretFile = join(directory, 'secret');
    const secret = openSync(secretFile, 'w');
    const inherited = Array.from({ length: 298 }, (_, index) => ([7, 300].includes(index + 3) ? secret : 'ignore'));
    const up = spawn(node, [flotillaCommand, 'up', '--detach', ...flags], {
      ...options,
      stdio: ['ignore', 'ignore', 'pipe', ...inherited],
    });
    closeSync(secret);
    const [stderr] = await Promise.all([up.stderr && text(up.stderr), once(up, 'exit')]);
    if (up.exitCode !== 0) throw new Error(`flotilla up failed: ${stderr}`);
    const state = join(stateBaseOfProject(directory, env), config === 'local.yaml' ? 'local' : 'single');
    env.KUBECONFIG = join(state, 'kubeconfig');

    await kubectl(['apply', '-f', '-'], JSON.stringify(pod));
    await kubectl(['wait', '--for=condition=Ready', '--timeout=120s', 'pod/fds']);
    t.match(
      await kubectl(['get', 'pod/fds', '-o', 'jsonpath={.status.containerStatuses[0].containerID}']),
      `${runtime}://`,
    );

    const { pid } = JSON.parse(readFileSync(join(state, 'running.json'), 'utf8')) as { readonly pid: number };
    const holders = (): readonly string[] =>
      withDescendants(String(pid)).flatMap((one) =>
        openFiles(one).flatMap((path) => (path === secretFile || path.includes('/store/') ? [`${one} ${path}`] : [])),
      );
    const before = holders();

    const inPod = (script: string, ...more: string[]) => kubectl(['exec', 'fds', ...more, '--', 'sh', '-c', script]);
    const seen = await inPod(`cd ${notes}; grep . main hook probe; printf exec:; ${list}`);
    t.equal(seen, ['main', 'hook', 'probe', 'exec'].map((name) => `${name}:0 1 2 3\n`).join(''));
    // Run kubectl under `script`, because it requests a TTY for the container only if it has one itself.
    const onTerminal = ['-qec', `kubectl exec -it fds -- sh -c 'test -t 0 && ${list}'`, '/dev/null'];
    t.match((await runCommand('script', onTerminal, options)).stdout, /0 1 2 3\r/);

    // Count only descriptors that appear in both samples. A process that is just starting briefly holds its parent's
    // descriptors, whereas a leak persists.
    const held = holders().filter((one) => before.includes(one));
    t.same(
      held.filter((one) => one.endsWith(secretFile)),
      [],
      'no process holds what up has inherited',
    );
    const storePids = new Set(held.map((one) => one.split(' ')[0]));
    t.equal(storePids.size, config === 'local.yaml' ? 3 : 1, 'only the members of the store hold its files', { held });
  });
}
