/**
 * Runs restic, version 0.14 or later. Secrets and the repository's location are passed in environment variables, never
 * as arguments. Secrets are redacted from restic's error output.
 */
import { once } from 'node:events';
import { mkdtempSync, writeFileSync } from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { type Clock, OperatingError, errorCodeOf, errorMessageOf, removeOwnTree } from '@flotilla/base';
import { type ChildProcess, spawn } from '@flotilla/base/child-process';
import { adjustOomScore, toolEnvironment } from '@flotilla/linux';
import { type RepositoryAccess, redactSecrets, sshDestination } from './access.ts';
import { watchForStall } from './progress.ts';

export interface ResticContext {
  readonly clock: Clock;
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Receives restic's messages about retries, which can go on for minutes. */
  readonly report: (text: string) => void;
  readonly signal: AbortSignal;
}

export interface ResticOptions {
  /**
   * The data for restic's standard input. If this iterable throws, restic is stopped before it sees the end of the
   * input.
   */
  readonly input?: AsyncIterable<Uint8Array>;
  /** Aborts this restic call. The context's signal also aborts it. */
  readonly signal?: AbortSignal;
  /** restic is stopped if it makes no progress for this long. Default: 2 minutes. */
  readonly stallMs?: number;
}

/**
 * Runs restic commands against one repository. Both methods throw OperatingError `RESTIC_MISSING`,
 * `REPOSITORY_MISSING`, `REPOSITORY_DAMAGED`, `REPOSITORY_LOCKED`, `WRONG_PASSWORD`, `RESTIC_STALLED` or `RESTIC_FAILED`. They also rethrow
 * an error of the input stream, and the reason of an aborted signal.
 */
export interface Restic extends ResticContext {
  readonly location: string;
  /** Runs restic with the given arguments, and resolves with its standard output. */
  run(args: readonly string[], options?: ResticOptions): Promise<string>;
  /** Runs restic with the given arguments, and yields its standard output. The iteration throws if restic fails. */
  stream(args: readonly string[], options?: ResticOptions): AsyncGenerator<Buffer>;
}

/** Milliseconds between SIGINT and SIGKILL when restic is stopped. restic needs this time to remove its lock. */
const stopGraceMs = 10_000;
const keptErrorLines = 6;
/** The input may pause this many times longer than restic, because a kubelet first walks the whole volume. */
const inputStallFactor = 5;

export async function withRestic<T>(
  access: RepositoryAccess,
  context: ResticContext,
  use: (restic: Restic) => Promise<T>,
): Promise<T> {
  const isSftp = access.location.startsWith('sftp:');
  const directory = isSftp ? mkdtempSync(join(tmpdir(), 'flotilla-ssh-')) : undefined;
  try {
    // restic's local cache is disabled because it would only hold the repository's index, and older restic versions
    // fail if a power loss has corrupted the cache.
    const common = ['--no-cache', ...(directory === undefined ? [] : ['--option', sftpOption(access, directory)])];
    const stream: Restic['stream'] = (args, options = {}) =>
      streamRestic([...args, ...common], { ...options, access, context });
    const run: Restic['run'] = (args, options) => text(stream(args, options));
    const { clock, env, report, signal } = context;
    return await use({ clock, env, report, signal, location: access.location, run, stream });
  } finally {
    if (directory !== undefined) await removeOwnTree(directory);
  }
}

/**
 * Returns restic's `sftp.command` option, after writing the SSH key and known hosts into `directory`. The option
 * contains the whole `ssh` command, because restic 0.14 cannot add arguments to its default one.
 * @throws OperatingError `INVALID_OPTIONS` if restic or `ssh` would misread a part of the command
 */
export function sftpOption({ location, sshKey, sshKnownHosts }: RepositoryAccess, directory: string): string {
  const save = (name: string, content: string): string => {
    writeFileSync(join(directory, name), content, { mode: 0o600 });
    return join(directory, name);
  };
  const options = [
    'BatchMode=yes',
    'ServerAliveInterval=15',
    ...(sshKey === undefined ? [] : ['IdentitiesOnly=yes', `IdentityFile=${save('key', sshKey)}`]),
    ...(sshKnownHosts === undefined ? [] : [`UserKnownHostsFile=${save('known_hosts', sshKnownHosts)}`]),
  ];
  const destination = sshDestination(location);
  const argv = ['ssh', ...options.flatMap((option) => ['-o', option]), ...destination, '-s', 'sftp'];
  // restic reads the option as CSV, and then splits it at quotes that can't be escaped.
  const misread = argv.find((word) => /['",\r\n]|\\$/.test(word)) ?? destination.at(-1)?.match(/^-.*/)?.[0];
  if (misread !== undefined) {
    const text = `restic can't pass ${JSON.stringify(misread)} to ssh: name the user and the host in a Host entry of root's SSH configuration`;
    throw new OperatingError('INVALID_OPTIONS', text);
  }
  return `sftp.command=${argv.map((word) => `'${word}'`).join(' ')}`;
}

function resticEnvironment(access: RepositoryAccess, env: ResticContext['env']): NodeJS.ProcessEnv {
  const proxies = Object.entries(env).filter(([name]) => /^(https?|no)_proxy$/i.test(name));
  return {
    ...Object.fromEntries(proxies),
    PATH: [env['PATH'], toolEnvironment()['PATH']].filter(Boolean).join(':'),
    HOME: homedir(),
    ...access.env,
    RESTIC_REPOSITORY: access.location,
    RESTIC_PASSWORD: access.password,
  };
}

/**
 * Returns a function that stops restic, and a promise that resolves once restic has ended or was sent SIGKILL. Its end
 * is not awaited then, because a process that hangs in a dead network file system outlives even that signal.
 */
function superviseExit(child: ChildProcess, clock: Clock): { stop(): void; closed: Promise<unknown> } {
  const killed = new AbortController();
  const closed = Promise.race([once(child, 'close'), once(killed.signal, 'abort')]);
  const kill = (): void => {
    child.kill('SIGKILL');
    for (const pipe of [child.stdin, child.stdout, child.stderr]) pipe?.destroy();
    child.unref();
    killed.abort();
  };
  const stop = (): void => {
    if (child.killed) return;
    child.kill('SIGINT');
    const timer = clock.after(stopGraceMs, kill);
    void closed.finally(() => timer.cancel());
  };
  return { stop, closed };
}

async function* streamRestic(
  args: readonly string[],
  options: ResticOptions & { readonly access: RepositoryAccess; readonly context: ResticContext },
): AsyncGenerator<Buffer> {
  const { access, context, input = [], stallMs = 120_000 } = options;
  const signal = AbortSignal.any([context.signal, ...(options.signal ? [options.signal] : [])]);
  signal.throwIfAborted();
  const child = spawn('restic', args, { env: resticEnvironment(access, context.env), stdio: 'pipe' });
  await once(child, 'spawn').catch((cause: unknown) => {
    if (errorCodeOf(cause) !== 'ENOENT') throw cause;
    const advice = 'install version 0.14 or later on every server, for example with `apt install restic`';
    throw new OperatingError('RESTIC_MISSING', `restic is not installed on this machine: ${advice}`, { cause });
  });
  const { stop, closed } = superviseExit(child, context.clock);
  // restic may need gigabytes, and must not inherit the control plane's protection from the OOM killer.
  if (child.pid !== undefined) adjustOomScore(child.pid, 0);
  signal.addEventListener('abort', stop);
  if (signal.aborted) stop();

  const errorLines: string[] = [];
  createInterface({ input: child.stderr }).on('line', (line) => {
    if (line.includes('retrying')) context.report(`restic: ${redactSecrets(line, access)}`);
    if (line.trim() !== '' && errorLines.push(line.trim()) > keptErrorLines) errorLines.shift();
  });

  let failure: { readonly error: unknown } | undefined;
  const abandon = (error: unknown): void => {
    failure ??= { error };
    stop();
  };
  const watch = watchForStall(child.pid ?? 0, {
    limitMs: stallMs,
    onStall: (idleMs) =>
      abandon(new OperatingError('RESTIC_STALLED', `restic ${args[0]} made no progress for ${idleMs / 1000} s`)),
  });
  // Write errors are ignored: they occur when restic has exited early, and restic's exit status then reports the real
  // cause.
  child.stdin.on('error', () => child.stdin.destroy());
  const feed = async (): Promise<void> => {
    watch.restart(inputStallFactor);
    for await (const chunk of input) {
      watch.restart();
      if (await new Promise((resolve) => child.stdin.write(chunk, resolve))) return;
      watch.restart(inputStallFactor);
    }
    watch.restart();
    child.stdin.end();
  };
  feed().catch(abandon);

  try {
    for await (const chunk of child.stdout as AsyncIterable<Buffer>) {
      // A slow consumer is not restic's fault.
      watch.restart(Infinity);
      yield chunk;
      watch.restart();
    }
    await closed;
  } catch (error) {
    failure ??= { error };
  } finally {
    watch.close();
    signal.removeEventListener('abort', stop);
    stop();
    await closed;
  }
  signal.throwIfAborted();
  if (failure) throw failure.error;
  if (child.exitCode !== 0)
    throw explainFailure(errorLines.join(' ') || `exit ${child.exitCode ?? child.signalCode}`, access);
}

/**
 * Matches the ways in which restic's backends say that the repository's config is absent. restic asks "Is there a
 * repository at…" after any failure to read that file, and S3 says of a wrong access key that it "does not exist".
 */
const absentConfig =
  /repository does not exist|unable to open config file: .*?(?:no such file or directory|(?:file|<config\/>|specified (?:key|bucket|blob|container)) does not exist|object doesn't exist|NoSuch(?:Key|Bucket)|(?:Blob|Container)NotFound|Object Not Found|(?:: |Error |StatusCode=)404\b)/;
const damage = /repository contains errors|invalid data returned/;

/** Returns restic's words for who holds the lock, from a `REPOSITORY_LOCKED` error. */
export function describeLockHolder(error: unknown): string {
  // oxlint-disable-next-line mechanisms/no-error-text -- only the message of restic names the holder
  return /already locked.*? on \S+/.exec(errorMessageOf(error))?.[0] ?? 'locked';
}

/**
 * Converts restic's error output to an OperatingError. It matches the messages, because restic has distinct exit codes
 * only since version 0.17.
 */
function explainFailure(output: string, access: RepositoryAccess): OperatingError {
  const reason = output.replace(/ Is there a repository at the following location\?.*/, '');
  const failure = (code: string, hint = ''): OperatingError =>
    new OperatingError(code, `${hint}restic: ${redactSecrets(reason, access)}`);
  if (output.includes('wrong password'))
    return new OperatingError('WRONG_PASSWORD', 'the password does not open the repository');
  if (output.includes('already locked')) return failure('REPOSITORY_LOCKED');
  if (absentConfig.test(reason)) return failure('REPOSITORY_MISSING');
  if (damage.test(output)) return failure('REPOSITORY_DAMAGED');
  // The hint is added because restic often exits before it has forwarded the error message from `ssh`.
  if (output.includes('unable to start the sftp session'))
    return failure('RESTIC_FAILED', 'ssh could not log in: check the address, --ssh-key and --ssh-known-hosts; ');
  return failure('RESTIC_FAILED');
}
