/** Runs the blocks of commands that the docs show. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';

/**
 * Starts a single bash process in a project, so that background jobs survive from one block of commands to the next.
 * Returns a function that runs a block and returns its output.
 */
export function openShell(t: Test, cwd: string, env: NodeJS.ProcessEnv) {
  const shell = spawn('bash', ['-e'], { cwd, env: { ...process.env, ...env }, detached: true });
  const closed = once(shell, 'close');
  t.teardown(async () => {
    shell.kill();
    await closed;
  });
  // Kill the shell's background jobs when the shell is killed or a command fails. `kill 0` is safe because the shell
  // has its own process group.
  shell.stdin.write("trap 'kill -9 0' EXIT\n");
  shell.stdin.write('PATH="$PWD/node_modules/.bin:$PATH"\n');
  // Replace npx with a shell function that runs the same programs, to avoid loading npm on every call.
  shell.stdin.write('npx() { "node_modules/.bin/$@"; }\n');
  let output = '';
  for (const stream of [shell.stdout, shell.stderr])
    stream.setEncoding('utf8').on('data', (text: string) => (output += text));
  const marker = 'the block has ended\n';
  return async function run(commands: string): Promise<string> {
    output = '';
    shell.stdin.write(`{ ${commands}\n} < /dev/null; printf '${marker}'\n`);
    await until(`these commands have ended:\n${commands}`, () => {
      if (shell.signalCode !== null) throw new Error(`one of these commands failed:\n${commands}\n${output}`);
      return output.includes(marker);
    });
    return output.replace(marker, '');
  };
}
