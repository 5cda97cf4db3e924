/** A daemon's options, life cycle and supervision. */
export {
  type Daemon,
  type DaemonContext,
  type DaemonInput,
  type Demand,
  type StartedDaemon,
  daemonOptions,
  logLevelOption,
  parseLogLevel,
  startDaemon,
} from './daemon.ts';
export {
  type ProcessControl,
  type ProcessEvent,
  type ProcessState,
  type SupervisedProcess,
  daemonArguments,
  sharedFileDescriptor,
  startSupervisedProcess,
} from './supervised-process.ts';
export { type ProcessCalls, createProcessCalls } from './process-calls.ts';
export { type PoolProcess, type PoolWorker, WorkerPool } from './worker-pool.ts';
export { type Acceptor, acceptFromSupervisor, createHandOverQueue } from './hand-over.ts';
export {
  hostEnvironment,
  sizedEnvironment,
  optimizeLateIfAsked,
  pauseOptimizerIfStarved,
  tuneForBackup,
  tuneForKubelet,
  tuneForScheduler,
  tuneForServer,
  tuneForStore,
  tuneForSupervisor,
} from './v8-flags.ts';
export { selfSignedCertificate } from '../pki/self-signed.ts';
export { daemonMain, runDaemon, wantsHelp } from './run-daemon.ts';
