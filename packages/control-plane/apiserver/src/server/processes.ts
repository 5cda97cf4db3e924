/** Starts an API server as the primary of its processes, or as one of the workers. */
import { statSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import type { StatusReport } from '@flotilla/api';
import { type Logger, endAfter, endAll, markHandled, silentLogger, systemRandomness } from '@flotilla/base';
import {
  type DaemonContext,
  createProcessCalls,
  daemonArguments,
  sizedEnvironment,
  startSupervisedProcess,
} from '@flotilla/base/daemon';
import type { ApiServerOptions } from './options.ts';
import { type RunningApiServer, startApiServer } from './start.ts';
import { type PrimaryFunctions, type WorkerFunctions, createLoadMeter } from '../processes/group.ts';
import { Primary, type WorkerProcess } from '../processes/primary.ts';

export interface WorkerPlan {
  /** The script that runs `apiserver`. */
  readonly command: string;
  readonly flags: object;
  /** Throws if a worker would not get the program and the configuration that this process has read. */
  readonly assertUnchanged: () => void;
  readonly fixedSize: number | undefined;
}

/**
 * Returns a function that throws if one of these files has changed since this call. Paths of no file are ignored.
 *
 * A worker reads its program and its configuration anew. After an upgrade or an edit, it could write what the primary
 * can't read, such as a Secret with a new key.
 */
export function rememberFiles(paths: readonly string[]): () => void {
  const stampOf = (path: string): string => {
    try {
      const stats = statSync(path);
      return stats.isFile() ? `${stats.ino} ${stats.ctimeMs}` : '';
    } catch {
      return '';
    }
  };
  const stamps = new Map(paths.map((path) => [path, stampOf(path)]));
  return () => {
    for (const [path, stamp] of stamps)
      if (stampOf(path) !== stamp) throw new Error(`${path} has changed since the API server's start: restart it`);
  };
}

export async function startPrimary(
  options: ApiServerOptions,
  plan: WorkerPlan,
  context: DaemonContext,
): Promise<RunningApiServer> {
  const logger = options.logger ?? silentLogger;
  const stopping = new AbortController();
  const own: PrimaryFunctions = {
    metrics: () => primary.metrics(),
    audit: (lines) => server.member.writeAuditLine(lines),
    checkCluster: () => options.checkCluster?.(stopping.signal),
  };
  const primary: Primary = new Primary({
    fixedSize: plan.fixedSize,
    startWorker: (number) => spawnWorker(plan, { number, address: server.address, own, logger }, context),
    measureLoad: createLoadMeter(),
    capacity: () => ({
      cores: availableParallelism(),
      availableBytes: process.availableMemory(),
      ownBytes: process.memoryUsage.rss(),
    }),
    clock: context.clock,
    logger,
  });
  const server: RunningApiServer = await startApiServer({ ...options, processes: primary });
  // The workers stop first, because the primary writes their audit events.
  const steps = [() => stopping.abort(), () => primary.close(), () => server.close()];
  await primary.start(server.member).catch((error: unknown) => endAfter(error, steps));
  return { ...server, close: () => endAll(steps) };
}

function spawnWorker(
  { command, flags, assertUnchanged }: WorkerPlan,
  { number, address, own, logger }: { number: number; address: string; own: PrimaryFunctions; logger: Logger },
  { env, clock, logFile }: DaemonContext,
): WorkerProcess {
  assertUnchanged();
  const args = [command, ...daemonArguments('apiserver', { ...flags, 'worker-of': address })];
  const name = `apiserver-worker-${number}`;
  const calls = createProcessCalls<WorkerFunctions>((message) => child.send(message), own);
  const child = startSupervisedProcess({
    spec: { name, command: process.execPath, args, env: sizedEnvironment('apiserver', env), logFile },
    restart: false,
    onMessage: calls.receive,
    onEvent(event) {
      if (event.type !== 'ended') return;
      calls.close();
      logger.warn('a worker has exited', { worker: number, how: event.how });
    },
    clock,
    randomness: systemRandomness,
  });
  return Object.assign(child, { call: calls.call });
}

/** @param address the `host:port` of the primary */
export async function startWorker(options: ApiServerOptions, address: string): Promise<RunningApiServer> {
  let size = 1;
  const measureLoad = createLoadMeter();
  const own: WorkerFunctions = {
    metrics: () => server.member.metrics(),
    resize: (next) => void (size = next),
    shedConnections: (protocols) => server.member.shedConnections(protocols),
    report: () => ({ load: measureLoad(), connections: server.member.countConnections() }),
  };
  // Send errors are ignored, because this process ends when the channel closes.
  const send = (message: object): void => void process.send?.(message, undefined, {}, () => undefined);
  const primary = createProcessCalls<PrimaryFunctions>(send, own);
  process.on('message', primary.receive).once('disconnect', primary.close);
  let lastAudit: Promise<void> = Promise.resolve();
  const auditLog = {
    write: (line: string) => markHandled((lastAudit = primary.call('audit', line))),
    close: () => lastAudit.catch(() => undefined),
  };
  const checkCluster = () => primary.call('checkCluster', undefined) as Promise<StatusReport>;
  const server: RunningApiServer = await startApiServer({
    ...options,
    checkCluster: options.checkCluster && checkCluster,
    processes: { size: () => size, metrics: () => primary.call('metrics', undefined), primary: { address, auditLog } },
  });
  measureLoad();
  return server;
}
