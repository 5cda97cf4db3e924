/** Plays the reader of a tutorial: types the page's commands into shells on test hosts, and checks what they print. */
import { chmodSync } from 'node:fs';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import { sourceFile } from '../../support/hosts/commands.ts';
import type { Host } from '../../support/hosts/host.ts';
import type { Hosts } from '../../support/hosts/hosts.ts';
import { type CommandStep, matchesShownOutput, readTutorial } from './pages.ts';

type TerminalHost = Pick<Host, 'name' | 'run' | 'start'>;

/** A terminal on a test host. Variables and the working directory carry over from one script to the next. */
export interface Terminal {
  readonly host: TerminalHost;
  /** Returns the argv that runs `script` on the host, with standard error merged into standard output. */
  argv(script: string): readonly string[];
}

export function createTerminal(host: TerminalHost, prefix: readonly string[], shell = 'bash'): Terminal {
  const session = `exec 2>&1; cd; touch .session; . ./.session; cd "\${LAST_DIRECTORY:-.}"; set -ae
    trap 'LAST_DIRECTORY=$PWD; export -p >~/.session' EXIT`;
  return { host, argv: (script) => [...prefix, shell, '-c', `${session}\n${script}`] };
}

/**
 * The home directory of the ordinary user. It cannot be in `/home`, because a test host shares `/home` with the real
 * machine.
 */
const userHome = '/var/lib/you';

/** Adds a host with an ordinary user, and opens a terminal for that user. */
export async function openUserTerminal(hosts: Hosts): Promise<Terminal> {
  const host = await hosts.add('laptop', { diskMegabytes: 8192 });
  // Let the ordinary user enter this directory, because it contains the test host's `flotilla` command.
  chmodSync(hosts.directory, 0o711);
  await host.sh('useradd --create-home --no-log-init --user-group --home-dir "$1" you', userHome);
  const becomeUser = ['setpriv', '--reuid=you', '--regid=you', '--init-groups'];
  return createTerminal(host, [...becomeUser, 'env', `HOME=${userHome}`, 'USER=you']);
}

/** Boots systemd on the host, and opens a terminal for root. */
export async function openRootTerminal(host: Host): Promise<Terminal> {
  const [, pid = ''] = await host.start(['sh', sourceFile('systemd.sh')]).printed(/^systemd is process (\d+)$/m);
  return createTerminal(host, ['nsenter', `--target=${pid}`, '--all']);
}

/** Runs a setup script that the tutorial does not show. @throws if the script fails */
export async function prepare(terminal: Terminal, script: string, input = ''): Promise<void> {
  const { code, stdout } = await terminal.host.run(terminal.argv(script), { input });
  if (code !== 0) throw new Error(`${script}\nexited with ${code}: ${stdout}`);
}

/** Builds a stand-in for the tutorials' base image from this machine's Node, because tests can't reach a registry. */
export function buildNodeImage(terminal: Terminal): Promise<void> {
  const script = `(cd "$(mktemp -d -p ~)"; mkdir -p files/usr/local/bin
    cp "${process.execPath}" files/usr/local/bin/node
    ldd files/usr/local/bin/node | grep -o '/[^ ]*' | xargs cp --parents --dereference --target-directory files
    flotilla image build -t node:22-slim -f - .)`;
  return prepare(terminal, script, 'FROM scratch\nCOPY files /\nENV PATH=/usr/local/bin\n');
}

/** Runs the commands of a step as the reader would. Returns their output, and whether they succeeded and match the page. */
async function runStep(terminal: Terminal, { script, shownOutput }: CommandStep) {
  const isShown = (printed: string): boolean =>
    matchesShownOutput({ printed: printed.replaceAll(userHome, '/home/you'), shown: shownOutput });
  let result = { printed: '', hasSucceeded: false };
  const waitFor = (condition: () => boolean | Promise<boolean>): Promise<void> =>
    until('the output is as the page shows it', condition, { pauseMs: 500 }).catch((cause: unknown) => {
      throw new Error(`${script}printed:\n${result.printed}`, { cause });
    });
  const run = async (): Promise<boolean> => {
    const { code, stdout } = await terminal.host.run(terminal.argv(script));
    result = { printed: stdout, hasSucceeded: code === 0 };
    return result.hasSucceeded && isShown(stdout);
  };
  if (script.includes('# stop it with Ctrl-C')) {
    const command = terminal.host.start(terminal.argv(`exec ${script}`));
    await waitFor(() => {
      result = { printed: command.output(), hasSucceeded: !command.hasExited() };
      return !result.hasSucceeded || isShown(result.printed);
    });
    await command.stop();
  } else await (script.includes('# repeat until') ? waitFor(run) : run());
  return { ...result, isAsShown: isShown(result.printed) };
}

/**
 * Follows a tutorial from top to bottom. A step that names a host runs in that host's terminal. Any other step runs in
 * the terminal that was used last, which is initially `terminals[0]`. `TOKEN` in a command is replaced with the output
 * of the step before.
 * @throws if a command fails, because the later steps depend on it
 */
export async function followTutorial(t: Test, page: string, terminals: readonly Terminal[]): Promise<void> {
  let machine = terminals[0]?.host.name;
  let previousOutput = '';
  for (const step of readTutorial(page)) {
    if (step.type === 'commands') machine = step.machine ?? machine;
    const terminal = terminals.find(({ host }) => host.name === machine);
    if (!terminal) throw new Error(`${page} names an unknown machine: ${machine}`);
    if (step.type === 'file') {
      await prepare(terminal, `cat >${step.name}`, step.content);
      continue;
    }
    const script = step.script.replace(/\bTOKEN\b/, () => previousOutput.trim());
    const { printed, hasSucceeded, isAsShown } = await runStep(terminal, { ...step, script });
    if (!hasSucceeded) throw new Error(`${step.script}failed:\n${printed}`);
    t.ok(isAsShown, step.script.replace(/#.*/g, '').trim().replaceAll('\n', '; '), {
      printed,
      shown: step.shownOutput,
    });
    previousOutput = printed;
  }
}
