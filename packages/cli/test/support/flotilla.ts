/**
 * Runs `flotilla` commands inside the test's process, with given arguments and input, and returns their output and exit
 * code.
 */
import { until } from '@flotilla/base/test/support/until';
import './home.ts';
import { PassThrough } from 'node:stream';

const { runCommand } = await import('../../dist/run-program.js');

export interface Options {
  /** Environment variables for the command, which are added to those of the test's process. */
  readonly env?: Readonly<Record<string, string>>;
  /** Data that the command reads from standard input, as if from a pipe. */
  readonly piped?: string | Buffer;
  /** Text that the command reads from standard input, as if the user typed it on a terminal. */
  readonly typed?: string;
  /** Called when the command takes over SIGINT and SIGTERM. Returns the function that gives them back. */
  readonly forwardSignals?: (receive: (name: NodeJS.Signals) => void) => () => void;
}

export interface Result {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** The output buffers of the commands that are running, oldest first. Writes to standard error go to the newest one. */
const running: { stderr: string }[] = [];
const writeError = process.stderr.write.bind(process.stderr);
process.stderr.write = (text: string | Uint8Array): boolean => {
  const newest = running.at(-1);
  if (!newest) return writeError(text);
  newest.stderr += Buffer.from(text).toString();
  return true;
};

/** Runs `use` with `process.stdin` replaced by the piped or typed input, and collects standard error in `output`. */
export async function withStreams<T>(
  output: { stderr: string },
  { piped, typed }: Options,
  use: () => Promise<T>,
): Promise<T> {
  const stdin = Object.assign(new PassThrough().end(typed ?? piped), { isTTY: typed !== undefined });
  Object.defineProperty(process, 'stdin', { value: stdin, configurable: true });
  running.push(output);
  return use().finally(() => running.splice(running.indexOf(output), 1));
}

/**
 * Starts a `flotilla` command, and returns a handle to wait for its output or to interrupt it.
 * @param line the command's arguments. A string is split at spaces.
 */
export function start(line: string | readonly string[], options: Options = {}) {
  const args = typeof line === 'string' ? line.split(' ') : line;
  const interrupt = new AbortController();
  const output = { stdout: '', stderr: '' };
  const write = (text: string): void => void (output.stdout += text);
  const context = {
    screen: { isTerminal: false, rows: 24, columns: 80, write, writeRaw: write },
    env: { ...process.env, ...options.env },
    signal: interrupt.signal,
    claimSecondInterrupt: () => new AbortController().signal,
    ...(options.forwardSignals && { forwardSignals: options.forwardSignals }),
  };
  process.argv.splice(2, Infinity, ...args);
  let result: Result | undefined;
  const ended = withStreams(output, options, () => runCommand(args, context)).then(
    (code) => (result = { code, ...output }),
  );
  return {
    output,
    ended,
    /**
     * Waits until the command's stdout or stderr matches `pattern`, and returns the match.
     * @throws Error if the command exits first
     */
    printed: (pattern: RegExp): Promise<RegExpExecArray> =>
      until(() => {
        const found = pattern.exec(output.stdout) ?? pattern.exec(output.stderr);
        if (!found && result) throw new Error(`${args.join(' ')} ended without ${pattern}: ${JSON.stringify(result)}`);
        return found;
      }),
    pressCtrlC(): Promise<Result> {
      interrupt.abort();
      return ended;
    },
  };
}

export const flotilla = (line: string | readonly string[], options?: Options): Promise<Result> =>
  start(line, options).ended;

/** Runs a command that must succeed, and returns its standard output. */
export async function output(line: string | readonly string[], options?: Options): Promise<string> {
  const { code, stdout, stderr } = await flotilla(line, options);
  if (code !== 0) throw new Error(`${String(line)} exited with ${code}: ${stderr}`);
  return stdout;
}

/** Runs a command that must fail with exit code 1, and returns its error message. */
export async function failure(line: string | readonly string[], options?: Options): Promise<string> {
  const { code, stdout, stderr } = await flotilla(line, options);
  if (code !== 1 || stderr.includes('This is a bug'))
    throw new Error(`${String(line)} exited with ${code}: ${stdout}${stderr}`);
  return stderr.replace(/^flotilla: /, '').trimEnd();
}

/** Splits text into lines, and replaces the padding between table columns with ` | `. */
export const rows = (text: string): readonly string[] =>
  text
    .replace(/\n$/, '')
    .replaceAll(/(?<=\S) {3,}/g, ' | ')
    .split('\n');
