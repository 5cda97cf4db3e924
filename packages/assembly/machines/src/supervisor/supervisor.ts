/**
 * Implements the machine supervisor, which is the long-running process under systemd or `--foreground`. It starts the
 * machine's processes from the machine record, restarts them indefinitely, and starts over when the machine's address
 * changes. It has no API client and no cache.
 */
import { closeSync, openSync } from 'node:fs';
import { type Logger, OperatingError, createLogger, endAll, errorMessageOf, systemRandomness } from '@flotilla/base';
import {
  type MachineRecord,
  type StateDirectory,
  assembleCluster,
  etcdctlEnvironment,
  markAsOriginal,
  prepareStateDirectory,
  readRunning,
  removeRunning,
  runningRecord,
  writeRunning,
} from '@flotilla/cluster';
import { type ProcessEvent, hostEnvironment, tuneForKubelet } from '@flotilla/base/daemon';
import { replaceFile } from '@flotilla/base/atomic-file';
import { daemonOomScore, setOwnOomScore } from '@flotilla/linux';
import { type MachineContext, requireRecord, migrateMachine } from '../context.ts';
import { cniDirectory } from '../requirements.ts';
import { settleCniChoice } from './cni-choice.ts';
import { machineCatalog } from '../plan/catalog.ts';
import { setStandInAddress } from '../system/addresses.ts';
import { prepareTunnel } from '../system/tunnel.ts';
import { noteForwarding } from '../system/forwarding.ts';
import { startShutdownUnit } from '../system/systemd-units.ts';
import { type AddressFollower, createAddressFollower } from './follow-address.ts';
import { describeLostData, isMemberRemoved, readMachineSpec } from './read-spec.ts';
import { refreshConfig } from './refresh-config.ts';

export type { MachineContext };

/**
 * Throws if a supervisor is already running for this state directory.
 * @throws OperatingError `ALREADY_UP` in that case
 */
export function refuseIfRunning(state: StateDirectory): void {
  const pid = readRunning(state.running)?.pid;
  if (pid !== undefined)
    throw new OperatingError('ALREADY_UP', `Flotilla already runs on ${state.root} (process ${pid})`);
}

/**
 * Runs the machine's processes until the signal is aborted. Pods keep running afterward.
 * @throws OperatingError for a problem that a restart would not fix
 */
export async function runMachine(context: MachineContext): Promise<void> {
  const { state, signal } = context;
  await migrateMachine(context);
  const firstRecord = requireRecord(state);
  refuseIfRunning(state);
  prepareStateDirectory(state);
  markAsOriginal(state);
  settleCniChoice(state, firstRecord, cniDirectory);
  noteForwarding();
  await setStandInAddress(firstRecord, 'present');
  const fd = openSync(state.log('supervisor'), 'a', 0o600);
  const logger = createLogger({ component: 'supervisor', level: 'info', fd });
  // All of the machine's processes inherit this OOM score. Containers do not, because the runtime sets their score from
  // the pod's QoS class.
  const reason = setOwnOomScore(daemonOomScore);
  if (reason !== undefined) logger.warn('Flotilla is not shielded from the OOM killer', { reason });
  // A failure to start `flotilla-shutdown.service`, for example on a full disk, is only reported, because the node must
  // start anyway.
  await startShutdownUnit(state, firstRecord).catch((error: unknown) =>
    context.report(`a reboot may kill the pods without their grace periods: ${errorMessageOf(error)}`),
  );
  try {
    const configProblem = await refreshConfig(context);
    const follower = createAddressFollower(context);
    while (!signal.aborted) {
      const record = await follower.awaitAddress();
      if (record) await runAtAddress(record, { ...context, logger, follower, configProblem });
    }
  } finally {
    await endAll([() => removeRunning(state.running), () => closeSync(fd)]);
  }
}

interface SupervisorContext extends MachineContext {
  readonly logger: Logger;
  readonly follower: AddressFollower;
  readonly configProblem: string | undefined;
}

async function runAtAddress(record: MachineRecord, context: SupervisorContext): Promise<void> {
  const { state, clock, env, report, logger, configProblem } = context;
  const spec = { ...(await readMachineSpec(state, record)), configProblem };
  await prepareTunnel(record, context);
  const running = runningRecord({ spec, state, outputs: {} }, state.machine);
  const lastExits = new Map<string, string>();
  let ready = false;
  const publish = (): void => {
    const processes = assembly.processes.map((one) => ({ ...one, lastExit: lastExits.get(one.name) }));
    try {
      writeRunning(state.running, { ...running, ready, processes });
    } catch (error) {
      // The error is only logged, because a full disk must not stop the machine.
      logger.warn('failed to write running.json', { reason: errorMessageOf(error) });
    }
  };
  const retire = (): void => {
    report('this server was removed from the store, and runs nothing more; `flotilla leave` cleans it');
    // A spec without machines stops all processes. It is applied only after the current exit event has been handled,
    // because the process that exited is about to be restarted.
    queueMicrotask(() => assembly.apply({ ...spec, machines: [] }));
  };
  const onEvent = (event: ProcessEvent): void => {
    if (event.type === 'ended' && isMemberRemoved(state, record)) return retire();
    if (event.type === 'ended') lastExits.set(event.name, event.how);
    publish();
    const loss = event.type === 'ended' && event.name === record.nodeName && describeLostData(state, record);
    if (loss) return report(`${loss.cause}: ${loss.remedy}`);
    const text =
      event.type === 'ready' ? `is ${event.restarts === 0 ? 'ready' : 'back'}` : `${event.how}; restarting it`;
    report(`${processTitle(record, event.name)} ${text}`);
  };
  const assembly = assembleCluster(spec, machineCatalog, {
    clock,
    env: hostEnvironment(env),
    logger,
    randomness: systemRandomness,
    onEvent,
    onDemandChanged: publish,
  });
  const over = new AbortController();
  try {
    publish();
    const serving = assembly.ready().then(() => {
      ready = true;
      tuneForKubelet();
      publish();
      if (record.role === 'server')
        replaceFile(state.etcdctl, etcdctlEnvironment(running.storeEndpoints.slice(0, 1), running.storeCredential));
      return assembly.failed;
    });
    const signal = AbortSignal.any([context.signal, over.signal]);
    await Promise.race([serving, context.follower.untilChanged(record, signal)]);
  } finally {
    over.abort();
    await assembly.close();
  }
}

/**
 * Returns a readable name for a process, for use in messages. The process that is named after the node is the store
 * member.
 */
export function processTitle({ nodeName }: MachineRecord, name: string): string {
  return name === nodeName ? "the store's member" : `the ${name.replace('-', ' ')}`;
}
