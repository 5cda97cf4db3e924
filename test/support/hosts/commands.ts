/** Runs commands in the namespaces of a test host, or of the router that connects the hosts. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { setImmediate } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { type ProgramResult, runProgram, spawn } from '@flotilla/base/child-process';
import { until } from '@flotilla/base/test/support/until';

export interface CommandOptions {
  /** Additional environment variables for the command. */
  readonly env?: NodeJS.ProcessEnv;
  readonly input?: string;
}

/** A command that runs in the background on a test host. It is killed at the latest when the host loses power. */
export interface Daemon {
  /** Returns the command's combined stdout and stderr so far. */
  output(): string;
  /** Returns the command's stdout so far. */
  stdout(): string;
  /**
   * Waits until the command's output matches `pattern`, and returns the first match. Rejects with the output if the
   * command exits first.
   */
  printed(pattern: RegExp): Promise<RegExpExecArray>;
  /** Resolves to the command's exit code, or to null if a signal killed it. */
  readonly exited: Promise<number | null>;
  hasExited(): boolean;
  /** Returns the command's PID in the test's PID namespace, or undefined once it has exited. */
  pid(): number | undefined;
  /** Sends a signal, by default SIGTERM, and waits for the exit. */
  stop(signal?: NodeJS.Signals): Promise<number | null>;
}

export interface Commands {
  /** Runs a program until it exits, and returns its exit code and output. Does not reject if the program fails. */
  run(argv: readonly string[], options?: CommandOptions): Promise<ProgramResult>;
  /**
   * Runs `script` with `sh -e` and returns its trimmed stdout. Rejects if the script fails. `args` become `$1`, `$2`,
   * ….
   */
  sh(script: string, ...args: readonly string[]): Promise<string>;
  start(argv: readonly string[], options?: Pick<CommandOptions, 'env'>): Daemon;
}

/**
 * Returns functions that run commands inside a set of namespaces.
 * @param enter returns the argv prefix that enters the namespaces. Its last program must be `nsenter`, which forks the
 *   command.
 */
export function commandsIn(enter: () => readonly string[], baseEnv: NodeJS.ProcessEnv): Commands {
  const run: Commands['run'] = (argv, options = {}) =>
    runProgram([...enter(), ...argv], { ...options, env: { ...baseEnv, ...options.env } });
  return {
    run,
    async sh(script, ...args) {
      const { code, stdout, stderr } = await run(['sh', '-ec', script, 'sh', ...args]);
      if (code !== 0) throw new Error(`${script}\nexited with ${code}: ${stdout}${stderr}`);
      return stdout.trim();
    },
    start: (argv, { env } = {}) => startDaemon([...enter(), ...argv], { ...baseEnv, ...env }),
  };
}

function startDaemon([file = '', ...args]: readonly string[], env: NodeJS.ProcessEnv): Daemon {
  const child = spawn(file, args, { env, stdio: ['ignore', 'pipe', 'pipe'] });
  let [output, stdout] = ['', ''];
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding('utf8').on('data', (text: string) => (output += text));
  }
  child.stdout.on('data', (text: string) => (stdout += text));
  let isOver = false;
  // Wait two more turns of the event loop, because Node.js may emit `exit` before the last output. The `close` event is
  // not an option, because it also waits for the command's orphaned children.
  const exited = once(child, 'exit').then(async () => {
    await setImmediate();
    await setImmediate();
    isOver = true;
    return child.exitCode;
  });
  const hasExited = (): boolean => isOver;
  const pid = (): number | undefined =>
    (child.exitCode ?? child.signalCode) === null ? findFirstChild(child.pid) : undefined;
  return {
    output: () => output,
    stdout: () => stdout,
    exited,
    hasExited,
    pid,
    async printed(pattern) {
      await until(`${pattern} is printed`, () => pattern.test(output) || hasExited(), { pauseMs: 10 }).catch(
        (cause: unknown) => {
          throw new Error(`${pattern} was not printed:\n${output}`, { cause });
        },
      );
      const match = pattern.exec(output);
      if (match === null) throw new Error(`the command exited before it printed ${pattern}:\n${output}`);
      return match;
    },
    async stop(signal = 'SIGTERM') {
      await until('the command has started', () => hasExited() || pid() !== undefined, { pauseMs: 10 });
      const running = pid();
      if (running !== undefined) process.kill(running, signal);
      return exited;
    },
  };
}

/** Returns the PID of the first child of a running process, or undefined if it has none. */
export function findFirstChild(pid: number | undefined): number | undefined {
  const [first] = readFileSync(`/proc/${pid}/task/${pid}/children`, 'latin1').split(' ');
  return first ? Number(first) : undefined;
}

/**
 * Returns the source path of a non-TypeScript file in `test/support/hosts`, such as a shell script. The compiler does not copy
 * those files to its output directory.
 */
export function sourceFile(name: string): string {
  return fileURLToPath(new URL(`../../../test/support/hosts/${name}`, import.meta.url));
}
