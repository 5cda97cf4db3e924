/**
 * The only way in which Flotilla starts a process; a lint rule bans `node:child_process` elsewhere. A child gets descriptors 0, 1, 2 and
 * those in `stdio`, and no others. With Node's own `spawn` it would inherit the store's files, which LevelDB opens without O_CLOEXEC.
 *
 * The pid, argv, environment and signal dispositions are those that Node's `spawn` gives, and so are the errors for a program that is
 * missing or not executable. See docs/decisions/children-inherit-no-descriptors.md.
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
 * Like Node's `spawn`. A failure that only the exec itself reveals, such as a missing interpreter, ends the child with code 126 or 127
 * and a line on its stderr. @throws OperatingError `SPAWN_UNSUPPORTED` on a machine without Perl, bash and BusyBox
 */
export function spawn<const Stdio extends node.StdioOptions>(
  file: string,
  args: readonly string[],
  options: SpawnOptions & { readonly stdio: Stdio },
): ChildWith<Stdio> {
  return start(file, args, options) as ChildWith<Stdio>;
}

/** Like {@link spawn}. `started` resolves once the program itself runs, and rejects with Node's error if it cannot be executed. */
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
  // Node builds its errors from these two fields, on the next tick.
  return Object.assign(node.spawn(wrapped.file, wrapped.args, wrapped.options), {
    spawnfile: file,
    spawnargs: [file, ...args],
  });
}

export interface ProgramResult {
  /** Null if a signal ended the program. */
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

export interface RunOptions extends Pick<CommandOptions, 'cwd' | 'env' | 'cgroupFiles'> {
  /** Default: none. */
  readonly input?: string;
  /** The program is killed after this long. Default: no limit. */
  readonly timeoutMs?: number;
  /** Kills the program. */
  readonly signal?: AbortSignal;
  /** Called with the program's pid before the program gets its input. */
  readonly onSpawn?: (pid: number) => void;
}

/** The program is killed if it writes more than this to one stream. */
const outputMaxBytes = 64 << 20;

/** Runs a program to completion, whatever its exit code. Rejects with Node's error if it cannot be started. */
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
  // A program may exit without reading its input; its exit code tells how it went.
  child.stdin?.on('error', () => child.stdin?.destroy()).end(input);
  await once(child, 'close').finally(() => {
    clearTimeout(timer);
    signal?.removeEventListener('abort', kill);
  });
  return { code: child.exitCode, stdout: Buffer.concat(stdout).toString(), stderr: Buffer.concat(stderr).toString() };
}

/** Like {@link runProgram}, but blocks. A program that cannot be started has no exit code, and the reason as its stderr. */
export function runProgramSync(
  [file = '', ...args]: readonly string[],
  options: Pick<CommandOptions, 'env'> = {},
): ProgramResult {
  const wrapped = wrapCommand({ file, args, options });
  const { status, stdout, stderr, error } = node.spawnSync(wrapped.file, wrapped.args, {
    ...wrapped.options,
    encoding: 'utf8',
  });
  if (error) return { code: null, stdout: '', stderr: error.message.replace(wrapped.file, () => file) };
  return { code: status, stdout, stderr };
}
