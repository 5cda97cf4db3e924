/** Small fixtures that the unit tests of all three runtimes share. */
import fs, {
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  readlinkSync,
  realpathSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import type { Test } from 'tap';
import type { LogFields, Logger } from '@flotilla/base';
import type { ContainerConfig, PodSandboxConfig } from '@flotilla/cri';
import { type Cgroup, removeTree } from '@flotilla/linux';
import type { SandboxRecord } from '../../dist/process/container-record.js';
import { sandboxConfig } from './runtime-bench.ts';

export const onLinux = { skip: process.platform !== 'linux' && 'needs Linux' };

/**
 * Creates a temporary directory with the given files (relative path → content), and returns its path. It is removed
 * after the test's other teardowns.
 */
export function directoryWith(t: Test, files: Readonly<Record<string, string>> = {}): string {
  const directory = realpathSync(mkdtempSync(join(tmpdir(), 'flotilla-unit-')));
  t.teardown(() => removeTree(directory));
  writeFiles(directory, files);
  return directory;
}

/** Writes files (relative path → content) into a directory. A path that ends with a slash becomes a directory. */
export function writeFiles(directory: string, files: Readonly<Record<string, string>>): void {
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(directory, `${name}x`)), { recursive: true });
    if (!name.endsWith('/')) writeFileSync(join(directory, name), text);
  }
}

/** Returns the content of each regular file in a directory, by name. Subdirectories are not read. */
export function readFiles(directory: string): Record<string, string> {
  const files = readdirSync(directory, { withFileTypes: true }).filter((entry) => entry.isFile());
  return Object.fromEntries(files.map(({ name }) => [name, readFileSync(join(directory, name), 'utf8')]));
}

export const emptyFiles = (...names: readonly string[]) => Object.fromEntries(names.map((name) => [name, '']));

export const permissions = (path: string): string => (statSync(path).mode & 0o7777).toString(8);

/**
 * Returns a fake cgroup that is backed by a plain directory. The files that exist in the directory act as its control
 * files.
 */
export function plainCgroup(path: string, version: 1 | 2 = 2, controllers = ['cpu', 'memory', 'pids']): Cgroup {
  return [{ version, controllers, mountPoint: path, path }];
}

export type LogLine = readonly [level: string, message: string, fields?: LogFields];

export function recordingLogger(): { readonly logger: Logger; readonly lines: LogLine[] } {
  const lines: LogLine[] = [];
  const at =
    (level: string) =>
    (...line: [message: string, fields?: LogFields]): void =>
      void lines.push([level, ...line]);
  const logger: Logger = {
    debug: at('debug'),
    info: at('info'),
    warn: at('warn'),
    error: at('error'),
    child: () => logger,
  };
  return { logger, lines };
}

/** Collects the items of an iterable in the background. */
export function collect<T>(iterable: AsyncIterable<T>): { readonly items: T[]; readonly ended: Promise<void> } {
  const items: T[] = [];
  const read = async (): Promise<void> => {
    for await (const item of iterable) items.push(item);
  };
  return { items, ended: read() };
}

/**
 * Keeps the test process alive until the test ends. Neither running containers nor the timers of a manual clock do
 * that.
 */
export function keepAlive(t: Test): void {
  const timer = setInterval(() => undefined, 1 << 30);
  t.teardown(() => clearInterval(timer));
}

/** Lists the targets of a process's open file descriptors, such as `pipe:[123]`. */
export function openDescriptors(pid: number | 'self' = 'self'): readonly string[] {
  return readdirSync(`/proc/${pid}/fd`).flatMap((fd) => {
    try {
      return readlinkSync(`/proc/${pid}/fd/${fd}`);
    } catch {
      // The descriptor was closed after the listing.
      return [];
    }
  });
}

export type SecurityContext = NonNullable<NonNullable<ContainerConfig['linux']>['security_context']>;

export const secured = (context: SecurityContext): Partial<ContainerConfig> => ({
  linux: { security_context: context },
});

export const runAs = (uid: number, gid: number): SecurityContext => ({
  run_as_user: { value: uid },
  run_as_group: { value: gid },
});

export function podConfig(more: Partial<PodSandboxConfig> = {}): PodSandboxConfig {
  return { ...sandboxConfig({ logDirectory: '/logs' }), ...more };
}

export const withNamespaces = (options: NonNullable<SecurityContext['namespace_options']>) => ({
  linux: { security_context: { namespace_options: options } },
});

export function podRecord(config: Partial<PodSandboxConfig> = {}, more: Partial<SandboxRecord> = {}): SandboxRecord {
  const record = { id: 'p1', createdAtMs: 1000, address: '10.244.1.2', ownAddress: true, epoch: 'epoch' };
  return { ...record, state: 'ready', config: podConfig(config), ...more };
}

/**
 * Returns a shell command that runs a Perl program in a second thread, after the process's main thread has exited. The
 * second thread then sleeps forever. The program must not contain single quotes.
 */
export function afterMainThreadExits(program: string): string {
  const exitThread = `syscall ${process.arch === 'arm64' ? 93 : 60}, 0`;
  const waitForMainThread = 'select undef, undef, undef, 0.01 until `cat /proc/$$/stat` =~ /\\) Z /';
  return `exec perl -Mthreads -e 'threads->create(sub { ${waitForMainThread}; ${program}; sleep }); ${exitThread}'`;
}

/** Makes this process appear to have every capability until the test ends, for a test that pretends to be root. */
export function pretendAllCapabilities(t: Test): void {
  const real = readFileSync;
  const use = (read: unknown): void => {
    Object.assign(fs, { readFileSync: read });
    syncBuiltinESMExports();
  };
  use((...args: Parameters<typeof real>) =>
    args[0] === '/proc/self/status'
      ? real(args[0], 'utf8').replace(/^CapEff:.*/m, 'CapEff:\t1ffffffffff')
      : real(...args),
  );
  t.teardown(() => use(real));
}
