/** Commands in the namespaces of a test host, or of the network around the hosts. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { setImmediate } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { type ProgramResult, runProgram, spawn } from '@flotilla/base/child-process';
import { until } from '../e2e/support/until.ts';

export interface CommandOptions {
  /** Added to the environment. */
  readonly env?: NodeJS.ProcessEnv;
  readonly input?: string;
}

/** A command that runs in the background, at most until its host loses power. */
export interface Daemon {
  /** Its stdout and stderr so far. */
  output(): string;
  /** Resolves with the first match in the output. Rejects, with the output, if the command exits before. */
  printed(pattern: RegExp): Promise<RegExpExecArray>;
  /** Its exit code; null after a signal. */
  readonly exited: Promise<number | null>;
  hasExited(): boolean;
  /** Its pid, as the test sees it. Undefined once it has exited. */
  pid(): number | undefined;
  /** Sends a signal, by default SIGTERM, and waits for the exit. */
  stop(signal?: NodeJS.Signals): Promise<number | null>;
}

export interface Commands {
  /** Runs a program to completion, whatever its exit code. */
  run(argv: readonly string[], options?: CommandOptions): Promise<ProgramResult>;
  /** Runs `sh -e` and returns its trimmed stdout. Rejects if it fails. `args` are `$1`, `$2`, …. */
  sh(script: string, ...args: readonly string[]): Promise<string>;
  start(argv: readonly string[], options?: Pick<CommandOptions, 'env'>): Daemon;
}

/** @param enter returns an argv that ends in `nsenter`, which forks the command */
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
  let output = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding('utf8').on('data', (text: string) => (output += text));
  }
  let isOver = false;
  // Node may report the exit one turn before the last output. `close` would wait for the command's orphans too.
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
    exited,
    hasExited,
    pid,
    async printed(pattern) {
      await until(`${pattern} is printed`, () => pattern.test(output) || hasExited(), 10).catch((cause: unknown) => {
        throw new Error(`${pattern} was not printed:\n${output}`, { cause });
      });
      const match = pattern.exec(output);
      if (match === null) throw new Error(`the command exited before it printed ${pattern}:\n${output}`);
      return match;
    },
    async stop(signal = 'SIGTERM') {
      await until('the command has started', () => hasExited() || pid() !== undefined, 10);
      const running = pid();
      if (running !== undefined) process.kill(running, signal);
      return exited;
    },
  };
}

/** The first child of a running process. */
export function findFirstChild(pid: number | undefined): number | undefined {
  const [first] = readFileSync(`/proc/${pid}/task/${pid}/children`, 'latin1').split(' ');
  return first ? Number(first) : undefined;
}

/** The path of a file of this folder that the compiler does not copy. */
export function sourceFile(name: string): string {
  return fileURLToPath(new URL(`../../test/hosts/${name}`, import.meta.url));
}
