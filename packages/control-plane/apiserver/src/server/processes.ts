/** Starts an API server as the primary of its processes, or as one of the workers. */
import { statSync } from 'node:fs';
import type { StatusReport } from '@flotilla/api';
import {
  type Logger,
  endAfter,
  endAll,
  markHandled,
  readResourceLimits,
  silentLogger,
  systemRandomness,
} from '@flotilla/base';
import {
  type DaemonContext,
  createProcessCalls,
  daemonArguments,
  sharedFileDescriptor,
  sizedEnvironment,
  startSupervisedProcess,
} from '@flotilla/base/daemon';
import { type FileSource, type Reading, replayFiles } from '../config/file-source.ts';
import { SharedMarks } from '../processes/shared-marks.ts';
import type { ApiServerOptions } from './options.ts';
import { type RunningApiServer, startApiServer } from './start.ts';
import { type PrimaryFunctions, type WorkerFunctions, createLoadMeter } from '../processes/group.ts';
import { Primary, type WorkerProcess } from '../processes/primary.ts';

export interface WorkerPlan {
  /** The script that runs `apiserver`. */
  readonly command: string;
  readonly flags: object;
  /** Returns the configuration that this process has read, which is the only one that a worker gets. */
  readonly getReading: () => Reading;
  /** Throws if a worker would not run the same program as this process. */
  readonly assertSameProgram: () => void;
  readonly fixedSize: number | undefined;
}

/** Returns a function that throws if an upgrade has replaced the program since this call. */
export function rememberProgram(bundle: string): () => void {
  const readStamp = (): string => {
    const stats = statSync(bundle, { throwIfNoEntry: false });
    return `${stats?.ino} ${stats?.ctimeMs}`;
  };
  const stamp = readStamp();
  return () => {
    if (readStamp() !== stamp) throw new Error(`${bundle} has changed since the API server's start: restart it`);
  };
}

export async function startPrimary(
  options: ApiServerOptions,
  plan: WorkerPlan,
  context: DaemonContext,
): Promise<RunningApiServer> {
  const logger = options.logger ?? silentLogger;
  const stopping = new AbortController();
  const startWorker = (number: number): WorkerProcess => {
    const own: PrimaryFunctions = {
      reading: () => ({ reading: plan.getReading(), number }),
      metrics: () => primary.metrics(),
      writeAuditPipe: (line) => server.member.auditLog?.writeToPipe(line),
      countAuditLoss: () => server.member.auditLog?.countLoss(),
      rotateAuditLog: () => server.member.auditLog?.rotate(),
      checkCluster: () => options.checkCluster?.(stopping.signal),
    };
    plan.assertSameProgram();
    return spawnWorker(plan, { number, address: server.address, own, marks: primary.marks.create(), logger }, context);
  };
  const primary: Primary = new Primary({
    fixedSize: plan.fixedSize,
    startWorker,
    measureLoad: createLoadMeter(),
    capacity: () => ({ ...readResourceLimits(), ownBytes: process.memoryUsage.rss() }),
    clock: context.clock,
    logger,
  });
  const server: RunningApiServer = await startApiServer({ ...options, processes: primary });
  // The workers stop first, because they may need the primary for their last audit events.
  const steps = [() => stopping.abort(), () => primary.close(), () => server.close(), () => primary.marks.close()];
  await primary.start(server.member).catch((error: unknown) => endAfter(error, steps));
  return { ...server, close: () => endAll(steps) };
}

interface WorkerLinks {
  readonly number: number;
  /** The `host:port` of the primary. */
  readonly address: string;
  readonly own: PrimaryFunctions;
  /** The descriptor of the file with the shared marks. */
  readonly marks: number;
  readonly logger: Logger;
}

function spawnWorker(
  { command, flags }: WorkerPlan,
  { number, address, own, marks, logger }: WorkerLinks,
  { env, clock, logFile }: DaemonContext,
): WorkerProcess {
  const args = [command, ...daemonArguments('apiserver', { ...flags, 'worker-of': address })];
  const name = `apiserver-worker-${number}`;
  const calls = createProcessCalls<WorkerFunctions>((message) => child.send(message), own);
  const child = startSupervisedProcess({
    spec: {
      name,
      command: process.execPath,
      args,
      env: sizedEnvironment('apiserver', env),
      logFile,
      sharedFile: marks,
    },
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

/**
 * @param readOptions derives the options from the files that the primary has read
 * @param address the `host:port` of the primary
 */
export async function startWorker(
  readOptions: (source: FileSource) => Promise<ApiServerOptions>,
  address: string,
): Promise<RunningApiServer> {
  let size = 1;
  const measureLoad = createLoadMeter();
  const own: WorkerFunctions = {
    metrics: () => server.member.metrics(),
    async adoptManifests(all) {
      for (const [index, files] of all.entries()) await options.pluginSettings?.staticManifests?.[index]?.adopt(files);
    },
    resize: (next) => void (size = next),
    shedConnections: (protocols) => server.member.shedConnections(protocols),
    report: () => ({ load: measureLoad(), connections: server.member.countConnections() }),
  };
  // Send errors are ignored, because this process ends when the channel closes.
  const send = (message: object): void => void process.send?.(message, undefined, {}, () => undefined);
  const primary = createProcessCalls<PrimaryFunctions>(send, own);
  process.on('message', primary.receive).once('disconnect', primary.close);
  const { reading, number } = await primary.call('reading', undefined);
  const options = await readOptions(replayFiles(reading));
  // The marks are shared before any cache is loaded, so each revocation is either in the caches or in the marks.
  const marks = new SharedMarks();
  marks.share({ descriptor: sharedFileDescriptor, row: number });
  const auditLog = {
    writeToPipe: (line: string) => primary.call('writeAuditPipe', line),
    countLoss: () => markHandled(primary.call('countAuditLoss', undefined)),
    rotate: () => primary.call('rotateAuditLog', undefined),
  };
  const checkCluster = () => primary.call('checkCluster', undefined) as Promise<StatusReport>;
  const server: RunningApiServer = await startApiServer({
    ...options,
    checkCluster: options.checkCluster && checkCluster,
    processes: {
      size: () => size,
      metrics: () => primary.call('metrics', undefined),
      marks,
      primary: { address, auditLog },
    },
  });
  measureLoad();
  return server;
}
