/**
 * Tests the example CI jobs in `examples/ci`. It runs their commands in a project that contains the packed npm package
 * and a `deploy` directory.
 */
import { execFile } from 'node:child_process';
import { cp, readFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { promisify } from 'node:util';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { parse } from 'yaml';
import { writeNodeWithoutNamespaces } from '../../support/no-namespaces.ts';
import { missingTools } from '../../support/tools.ts';
import { installPackage, repository } from './installed-package.ts';

interface GitHubFile {
  readonly jobs: { readonly cluster: { readonly steps: readonly { readonly run?: string; readonly if?: string }[] } };
}

interface GitLabFile {
  readonly cluster: Readonly<Record<'before_script' | 'script' | 'after_script', readonly string[]>>;
}

interface Job {
  /** The job's main commands. They run in order until one fails. */
  readonly commands: readonly string[];
  /** The commands that run at the end of the job, even if it failed. */
  readonly cleanUp: readonly string[];
}

const { directory, tarball, remove } = await installPackage([]);
t.teardown(remove);

async function readJobFile(name: string): Promise<unknown> {
  return parse(await readFile(join(repository, 'examples/ci', name), 'utf8'));
}

/**
 * Runs a CI job's commands in a shell, and returns their output. The job runs in its own network namespace, because the
 * default cluster uses fixed addresses.
 */
async function runJob(name: string, { commands, cleanUp }: Job): Promise<string> {
  const cwd = join(directory, name);
  await cp(join(repository, 'examples/web.yaml'), join(cwd, 'deploy/web.yaml'));
  await cp(tarball, join(cwd, 'vendor', basename(tarball)));
  // Make `npm install --global` install into the job's directory instead of the machine's.
  const prefix = 'export npm_config_prefix=$PWD/global PATH=$PWD/global/bin:$PATH';
  const script = [
    'ip link set lo up',
    prefix,
    // `make release` tries the Git URL, which takes minutes.
    `FLOTILLA_SOURCE=./vendor/${basename(tarball)}`,
    `clean_up() { ${cleanUp.join('; ')}; }`,
    'trap clean_up EXIT',
    ...commands,
  ];
  const rights = process.getuid?.() === 0 ? [] : ['--map-root-user'];
  const args = [...rights, '--net', 'sh', '-ec', script.join('\n')];
  return (await promisify(execFile)('unshare', args, { cwd })).stdout;
}

await t.test(
  'the commands of the example GitHub Actions job start a cluster, deploy to it and stop it',
  { skip: missingTools('unshare', 'kubectl') },
  async (t) => {
    const { steps } = ((await readJobFile('github-actions.yml')) as GitHubFile).jobs.cluster;
    const commandsIf = (condition: string | undefined): readonly string[] =>
      steps.flatMap((step) => (step.if === condition ? (step.run ?? []) : []));
    // Skip the job's `sysctl` command, because a test must not change the machine's settings.
    const own = commandsIf(undefined).filter((command) => !command.startsWith('sudo sysctl'));
    // Imitate the GitHub runner, which passes the variables written to `$GITHUB_ENV` to every later step.
    const commands = [
      'GITHUB_ENV=./variables; : > $GITHUB_ENV',
      ...own.flatMap((one) => [one, 'set -a; . $GITHUB_ENV']),
    ];
    const printed = await runJob('github', { commands, cleanUp: commandsIf('always()') });
    t.match(printed, /web condition met[^]*cluster single is down/);
  },
);

await t.test(
  'the commands of the example GitLab job start a cluster without the sandbox, deploy to it and stop it',
  { skip: fullSizeOnly.skip || missingTools('unshare', 'curl') },
  async (t) => {
    const { before_script, script, after_script } = ((await readJobFile('gitlab-ci.yml')) as GitLabFile).cluster;
    // Imitate an unprivileged GitLab runner, on which the sandbox runtime cannot start.
    writeNodeWithoutNamespaces(directory);
    const commands = [`export PATH=${directory}:$PATH`, ...before_script, ...script];
    const printed = await runJob('gitlab', { commands, cleanUp: after_script });
    t.match(printed, /pods are plain processes[^]*service\/web created[^]*cluster single is down/);
  },
);
