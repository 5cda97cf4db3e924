/**
 * Registers the plugins whose sockets appear in the plugin registry. For each socket it calls `GetInfo`, hands the
 * plugin to the code for its type, and calls `NotifyRegistrationStatus`. Each socket has its own task, so a plugin that
 * hangs delays no other. A plugin stays registered until its socket is removed or replaced.
 */
import { type FSWatcher, existsSync, readdirSync, statSync, watch } from 'node:fs';
import { join } from 'node:path';
import { OperatingError, Wakeup, errorMessageOf, repeat, retry } from '@flotilla/base';
import { registrationService } from '@flotilla/wire/csi';
import type { NodePluginsOptions, RegisterPlugin } from './node-plugins.ts';
import { withService } from './plugin-channel.ts';

interface WatcherOptions extends NodePluginsOptions {
  readonly types: ReadonlyMap<string, RegisterPlugin>;
  markScanned(): void;
}

const scanMs = 10_000;
const timeoutMs = 10_000;

export async function watchPlugins(options: WatcherOptions, signal: AbortSignal): Promise<void> {
  const { directory, group, clock, logger, markScanned } = options;
  /** For each socket's ID, the controller that is aborted when the socket is gone. */
  const known = new Map<string, AbortController>();

  /** Starts a task for each new socket, and ends those of removed sockets. Resolves when the new ones were tried once. */
  const scan = (sockets: ReadonlyMap<string, string>): Promise<unknown> => {
    for (const [id, removed] of known) {
      if (sockets.has(id)) continue;
      removed.abort();
      known.delete(id);
    }
    const attempts = [...sockets]
      .filter(([id]) => !known.has(id))
      .map(([id, path]) => {
        const removed = new AbortController();
        known.set(id, removed);
        const socket = { path, removed: removed.signal };
        return new Promise<void>((tried) => group.run(`plugin ${path}`, () => keepTrying(options, socket, tried)));
      });
    return Promise.all(attempts);
  };

  let firstScan: Promise<void> | undefined;
  let watcher: FSWatcher | undefined;
  const wakeup = new Wakeup();
  const round = (): void => {
    watcher?.close();
    watcher = tryWatch(options, wakeup.wake);
    try {
      const attempts = scan(socketsIn(directory));
      firstScan ??= attempts.then(markScanned);
    } catch (error) {
      logger.warn('failed to read the plugin registry', { reason: errorMessageOf(error) });
      markScanned();
    }
  };
  await repeat(round, { clock, signal, periodMs: scanMs, wakeup });
  watcher?.close();
  await scan(new Map());
}

/** Watches the registry. Returns undefined if that fails, in which case the periodic scan still finds new sockets. */
function tryWatch({ directory, logger }: WatcherOptions, changed: () => void): FSWatcher | undefined {
  try {
    return watch(directory, changed).on('error', changed);
  } catch (error) {
    logger.debug('failed to watch the plugin registry', { reason: errorMessageOf(error) });
    return undefined;
  }
}

/** Returns the paths of a directory's sockets, keyed by an ID that changes when a socket is replaced. */
function socketsIn(directory: string): ReadonlyMap<string, string> {
  const names = existsSync(directory) ? readdirSync(directory).filter((name) => !name.startsWith('.')) : [];
  return new Map(
    names.flatMap((name) => {
      const path = join(directory, name);
      const found = statSync(path, { throwIfNoEntry: false });
      return found?.isSocket() === true ? [[`${path} ${found.ino} ${found.mtimeMs}`, path] as const] : [];
    }),
  );
}

interface Socket {
  readonly path: string;
  readonly removed: AbortSignal;
}

async function keepTrying(options: WatcherOptions, { path, removed }: Socket, tried: () => void): Promise<void> {
  const { clock, logger } = options;
  const attempt = async (): Promise<void> => {
    const failed = new AbortController();
    try {
      await register(options, path, AbortSignal.any([removed, failed.signal]));
    } catch (error) {
      failed.abort();
      throw error;
    } finally {
      tried();
    }
  };
  const backoff = { initialMs: 100, maxMs: 60_000 };
  const warning = { logger, message: 'failed to register a plugin', fields: { socket: path } };
  // Only the removal of the socket ends the attempts.
  await retry(attempt, { clock, signal: removed, backoff, warning }).catch(() => undefined);
}

function register({ types, logger }: WatcherOptions, socket: string, gone: AbortSignal): Promise<void> {
  const limits = { signal: gone, timeoutMs };
  return withService(socket, registrationService, async (plugin) => {
    const { type, name, endpoint, supported_versions: versions } = await plugin.GetInfo({}, limits);
    try {
      const accept = types.get(type);
      if (!accept) throw new OperatingError('PLUGIN_REJECTED', `plugins of type "${type}" are not supported`);
      await accept({ name, endpoint: (endpoint || socket).replace(/^unix:(\/\/)?/, ''), versions, gone });
    } catch (error) {
      await Promise.allSettled([plugin.NotifyRegistrationStatus({ error: errorMessageOf(error) }, limits)]);
      throw error;
    }
    await plugin.NotifyRegistrationStatus({ plugin_registered: true }, limits);
    logger.info('registered a plugin', { type, name });
  });
}
