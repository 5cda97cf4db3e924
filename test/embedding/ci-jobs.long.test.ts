/** The commands of the job files in `examples/ci`, run in a project that has the packed package and a directory `deploy`. */
import { execFile } from 'node:child_process';
import { cp, readFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { promisify } from 'node:util';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { parse } from 'yaml';
import { writeNodeWithoutNamespaces } from '../e2e/support/no-namespaces.ts';
import { missingTools } from '../e2e/support/tools.ts';
import { installPackage, repository } from './installed-package.ts';

interface GitHubFile {
  readonly jobs: { readonly cluster: { readonly steps: readonly { readonly run?: string; readonly if?: string }[] } };
}

interface GitLabFile {
  readonly cluster: Readonly<Record<'before_script' | 'script' | 'after_script', readonly string[]>>;
}

interface Job {
  /** The first command that fails ends these. */
  readonly commands: readonly string[];
  /** These commands run in any case. */
  readonly cleanUp: readonly string[];
}

const { directory, tarball, remove } = await installPackage([]);
t.teardown(remove);

async function readJobFile(name: string): Promise<unknown> {
  return parse(await readFile(join(repository, 'examples/ci', name), 'utf8'));
}

/** Returns the output of the job. The addresses of the default cluster are fixed, so the job gets a network of its own. */
async function runJob(name: string, { commands, cleanUp }: Job): Promise<string> {
  const cwd = join(directory, name);
  await cp(join(repository, 'examples/web.yaml'), join(cwd, 'deploy/web.yaml'));
  await cp(tarball, join(cwd, 'vendor', basename(tarball)));
  // A global install stays inside the job's directory.
  const prefix = 'export npm_config_prefix=$PWD/global PATH=$PWD/global/bin:$PATH';
  const script = [
    'ip link set lo up',
    prefix,
    `clean_up() { ${cleanUp.join('; ')}; }`,
    'trap clean_up EXIT',
    ...commands,
  ];
  const rights = process.getuid?.() === 0 ? [] : ['--map-root-user'];
  const args = [...rights, '--net', 'sh', '-ec', script.join('\n')];
  return (await promisify(execFile)('unshare', args, { cwd })).stdout;
}

await t.test('the job for GitHub Actions', { skip: missingTools('unshare', 'kubectl') }, async (t) => {
  const { steps } = ((await readJobFile('github-actions.yml')) as GitHubFile).jobs.cluster;
  const commandsIf = (condition: string | undefined): readonly string[] =>
    steps.flatMap((step) => (step.if === condition ? (step.run ?? []) : []));
  // A test leaves the settings of the machine alone.
  const own = commandsIf(undefined).filter((command) => !command.startsWith('sudo sysctl'));
  // The runner gives the variables of this file to each later step.
  const commands = ['GITHUB_ENV=./variables; : > $GITHUB_ENV', ...own.flatMap((one) => [one, 'set -a; . $GITHUB_ENV'])];
  const printed = await runJob('github', { commands, cleanUp: commandsIf('always()') });
  t.match(printed, /web condition met[^]*cluster single is down/);
});

await t.test('the job for GitLab', { skip: fullSizeOnly.skip || missingTools('unshare', 'curl') }, async (t) => {
  const { before_script, script, after_script } = ((await readJobFile('gitlab-ci.yml')) as GitLabFile).cluster;
  // A runner without privileges has no sandbox for pods.
  writeNodeWithoutNamespaces(directory);
  const commands = [`export PATH=${directory}:$PATH`, ...before_script, ...script];
  const printed = await runJob('gitlab', { commands, cleanUp: after_script });
  t.match(printed, /pods are plain processes[^]*service\/web created[^]*cluster single is down/);
});
