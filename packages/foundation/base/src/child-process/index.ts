/**
 * Starts child processes without leaking file descriptors to them. All of Flotilla must use this module; a lint rule
 * bans `node:child_process` elsewhere. A child inherits only descriptors 0, 1 and 2 and those listed in `stdio`. With
 * Node's `spawn`, it would also inherit the store's files, which LevelDB opens without O_CLOEXEC.
 *
 * The child's pid, argv, environment and signal dispositions are the same as with Node's `spawn`, and so are the errors
 * for a missing or non-executable program. See docs/internals/decisions/containers-start-through-perl.md.
 */
import * as node from 'node:child_process';
import { once } from 'node:events';
import { Readable, type Writable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { getSystemErrorName } from 'node:util';
import { assert } from '../assert.ts';
import { type CommandOptions, needsWrapper, wrapCommand } from './wrapper.ts';

export type { ChildProcess, StdioOptions } from 'node:child_process';
export { findNodeProgram, nodeCopyVariable } from './node-program.ts';
export { readScript } from './script.ts';
export { lookUpProgram } from './wrapper.ts';

type SpawnOptions = CommandOptions & Pick<node.SpawnOptions, 'detached' | 'serialization' | 'timeout' | 'killSignal'>;
type StdioList = Extract<node.StdioOptions, unknown[]>;

type StreamOf<Stdio, Fd extends number, Stream> = (Stdio extends StdioList ? Stdio[Fd] : Stdio) extends 'pipe'
  ? Stream
  : Stream | null;
type ChildWith<Stdio> = node.ChildProcess & {
  readonly stdin: StreamOf<Stdio, 0, Writable>;
  readonly stdout: StreamOf<Stdio, 1, Readable>;
  readonly stderr: StreamOf<Stdio, 2, Readable>;
};

/**
 * Starts a child process like Node's `spawn`, but without leaking file descriptors. If the exec call itself fails, for
 * example because a script's interpreter is missing, the child writes a line to stderr and exits with code 126 or 127.
 * @throws OperatingError `SPAWN_UNSUPPORTED` if none of Perl, bash and BusyBox is installed
 */
export function spawn<const Stdio extends node.StdioOptions>(
  file: string,
  args: readonly string[],
  options: SpawnOptions & { readonly stdio: Stdio },
): ChildWith<Stdio> {
  return start(file, args, options) as ChildWith<Stdio>;
}

/**
 * Starts a child process like {@link spawn}, and also returns a `started` promise. The promise resolves once the target
 * program has been executed, and rejects with a Node-style spawn error if the exec fails.
 */
export function spawnConfirmed(
  file: string,
  args: readonly string[],
  options: Omit<SpawnOptions, 'stdio'> & { readonly stdio: StdioList },
): { readonly child: node.ChildProcess; readonly started: Promise<void> } {
  const statusFd = needsWrapper(options) ? options.stdio.length : undefined;
  const child = start(
    file,
    args,
    statusFd === undefined ? options : { ...options, stdio: [...options.stdio, 'pipe'] },
    statusFd,
  );
  const confirm = async (): Promise<void> => {
    await once(child, 'spawn');
    if (statusFd === undefined) return;
    const status = child.stdio[statusFd];
    assert(status instanceof Readable, 'the status descriptor is a pipe');
    const errno = -Number(await text(status));
    if (errno === 0) return;
    const code = getSystemErrorName(errno);
    throw Object.assign(new Error(`spawn ${file} ${code}`), { errno, code, syscall: `spawn ${file}`, path: file });
  };
  return { child, started: confirm() };
}

function start(file: string, args: readonly string[], options: SpawnOptions, statusFd?: number): node.ChildProcess {
  const wrapped = wrapCommand({ file, args, options }, statusFd);
  // Node builds spawn errors from `spawnfile` and `spawnargs` on the next tick. Overwrite them so that errors name the
  // real program instead of the wrapper.
  return Object.assign(node.spawn(wrapped.file, wrapped.args, wrapped.options), {
    spawnfile: file,
    spawnargs: [file, ...args],
  });
}

export interface ProgramResult {
  /** The exit code, or null if the program was killed by a signal. */
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

export interface RunOptions extends Pick<CommandOptions, 'cwd' | 'env' | 'cgroupFiles'> {
  /** The text to write to the program's stdin. Default: no input. */
  readonly input?: string;
  /** Milliseconds after which the program is killed. Default: no limit. */
  readonly timeoutMs?: number;
  /** Aborting this signal kills the program. */
  readonly signal?: AbortSignal;
  /** Called with the program's pid after it starts and before `input` is written to it. */
  readonly onSpawn?: (pid: number) => void;
}

/** The maximum output on stdout or on stderr. A program that writes more is killed. */
const outputMaxBytes = 64 << 20;

/**
 * Runs a program to completion and returns its exit code and output. A nonzero exit code is not an error. Rejects with
 * Node's spawn error if the program cannot be started.
 */
export async function runProgram(
  [file = '', ...args]: readonly string[],
  { input, timeoutMs, signal, onSpawn, ...options }: RunOptions = {},
): Promise<ProgramResult> {
  const stdin = input === undefined ? 'ignore' : 'pipe';
  const child = spawn(file, args, { ...options, stdio: [stdin, 'pipe', 'pipe'] });
  await once(child, 'spawn');
  if (child.pid !== undefined) onSpawn?.(child.pid);
  const streams = [child.stdout, child.stderr];
  const kill = (): void => {
    child.kill('SIGKILL');
    for (const stream of streams) stream.destroy();
  };
  const [stdout = [], stderr = []] = streams.map((stream) => {
    const chunks: Buffer[] = [];
    let bytes = 0;
    stream.on('data', (chunk: Buffer) => ((bytes += chunk.length) > outputMaxBytes ? kill() : chunks.push(chunk)));
    return chunks;
  });
  const timer = timeoutMs === undefined ? undefined : setTimeout(kill, timeoutMs);
  signal?.addEventListener('abort', kill);
  if (signal?.aborted) kill();
  // Ignore write errors on stdin, because a program may exit without reading its input. Its exit code shows whether it
  // succeeded.
  child.stdin?.on('error', () => child.stdin?.destroy()).end(input);
  await once(child, 'close').finally(() => {
    clearTimeout(timer);
    signal?.removeEventListener('abort', kill);
  });
  return { code: child.exitCode, stdout: Buffer.concat(stdout).toString(), stderr: Buffer.concat(stderr).toString() };
}

/**
 * The synchronous version of {@link runProgram}. If the program cannot be started, `code` is null and `stderr` holds
 * the error message.
 */
export function runProgramSync(
  [file = '', ...args]: readonly string[],
  { input, ...options }: Pick<CommandOptions, 'env'> & { readonly input?: Uint8Array } = {},
): ProgramResult {
  const wrapped = wrapCommand({ file, args, options });
  const { status, stdout, stderr, error } = node.spawnSync(wrapped.file, wrapped.args, {
    ...wrapped.options,
    ...(input && { input }),
    encoding: 'utf8',
  });
  if (error) return { code: null, stdout: '', stderr: error.message.replace(wrapped.file, () => file) };
  return { code: status, stdout, stderr };
}
