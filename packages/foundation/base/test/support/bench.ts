/** Test helpers for the node's libraries: temporary directories, child processes, a recording logger and polling. */
import { type ChildProcessWithoutNullStreams, type SpawnOptionsWithoutStdio, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { type LogFields, type Logger, errorCodeOf, errorMessageOf } from '@flotilla/base';
import type { Test } from 'tap';

export const onLinux = { skip: process.platform !== 'linux' && 'needs Linux' };

/** Maps a relative path to the file's content. A path that ends with a slash is a directory. */
export type FileTable = Readonly<Record<string, string | Buffer>>;

export function createFiles(directory: string, files: FileTable): void {
  for (const [name, content] of Object.entries(files)) {
    const path = join(directory, name);
    mkdirSync(name.endsWith('/') ? path : dirname(path), { recursive: true });
    if (!name.endsWith('/')) writeFileSync(path, content);
  }
}

/** Creates a directory with files, which is removed after the test. Its path has no symlinks. */
export function createDirectory(t: Test, files: FileTable = {}): string {
  const directory = realpathSync(mkdtempSync(join(tmpdir(), 'flotilla-test-')));
  t.teardown(() => rmSync(directory, { recursive: true, force: true }));
  createFiles(directory, files);
  return directory;
}

/**
 * Awaits a promise or calls a function, and returns its error as `CODE: message`. This allows an exact comparison,
 * whereas tap would accept any message that contains the expected one.
 */
export async function describeFailure(work: Promise<unknown> | (() => unknown)): Promise<string> {
  try {
    await (typeof work === 'function' ? work() : work);
    return 'no failure';
  } catch (error) {
    return `${errorCodeOf(error)}: ${errorMessageOf(error)}`;
  }
}

export type Child = ChildProcessWithoutNullStreams & { readonly pid: number };

/** Starts a shell script, and resolves when it has printed something. It is killed after the test. */
export async function startScript(t: Test, script: string, options: SpawnOptionsWithoutStdio = {}): Promise<Child> {
  const child = spawn('/bin/sh', ['-c', script], options) as Child;
  const exited = once(child, 'exit');
  t.teardown(async () => {
    child.kill('SIGKILL');
    await exited;
    for (const stream of child.stdio) stream?.destroy();
  });
  await once(child.stdout, 'readable');
  return child;
}

/** A script for {@link startScript} that starts no child process, and runs until its stdin is closed. */
export const idleScript = 'echo; read -r line';

/** Gives a property another value until the test ends, such as `process.platform` or a variable of `process.env`. */
export function override(t: Test, object: object, name: string, value: unknown): void {
  const before = Object.getOwnPropertyDescriptor(object, name);
  if (value === undefined) Reflect.deleteProperty(object, name);
  else Object.defineProperty(object, name, { value, configurable: true, writable: true, enumerable: true });
  t.teardown(() => void (before ? Object.defineProperty(object, name, before) : Reflect.deleteProperty(object, name)));
}

export type LogLine = readonly [level: string, message: string, fields: LogFields | undefined];

export interface RecordingLogger extends Logger {
  readonly lines: readonly LogLine[];
  /** Returns the log lines recorded since the last call, and clears them. */
  take(): readonly LogLine[];
}

export function createRecordingLogger(): RecordingLogger {
  const lines: LogLine[] = [];
  const at = (level: string) => (message: string, fields?: LogFields) => void lines.push([level, message, fields]);
  const logger: RecordingLogger = {
    lines,
    take: () => lines.splice(0),
    debug: at('debug'),
    info: at('info'),
    warn: at('warn'),
    error: at('error'),
    child: () => logger,
  };
  return logger;
}
