/**
 * Runs a machine from its record: the process that systemd or `--foreground` keeps. It starts the machine's processes,
 * restarts them for ever, and starts over when the machine's address changes. It holds no client and no cache.
 */
import { closeSync, openSync } from 'node:fs';
import { networkInterfaces } from 'node:os';
import {
  type Logger,
  OperatingError,
  createLogger,
  endAll,
  errorMessageOf,
  sleep,
  systemRandomness,
} from '@flotilla/base';
import {
  type MachineRecord,
  type ProcessEvent,
  type StateDirectory,
  assembleCluster,
  etcdctlEnvironment,
  hostEnvironment,
  markAsOriginal,
  prepareStateDirectory,
  readRunning,
  removeRunning,
  replaceFile,
  runningRecord,
  tuneForKubelet,
  writeMachineRecord,
  writeRunning,
} from '@flotilla/cluster';
import { daemonOomScore, setOwnOomScore } from '@flotilla/linux';
import { type MachineContext, requireRecord } from '../context.ts';
import { machineCatalog } from '../plan/catalog.ts';
import { presentAddress } from '../system/addresses.ts';
import { noteForwarding } from '../system/forwarding.ts';
import { startShutdownUnit } from '../system/systemd-units.ts';
import { isMemberRemoved, readMachineSpec, resumedCluster } from './read-spec.ts';
import { refreshConfig } from './refresh-config.ts';

export type { MachineContext };

const addressCheckMs = 2_000;

/** @throws OperatingError `ALREADY_UP` */
export function refuseIfRunning(state: StateDirectory): void {
  const pid = readRunning(state.running)?.pid;
  if (pid !== undefined)
    throw new OperatingError('ALREADY_UP', `Flotilla already runs on ${state.root} (process ${pid})`);
}

/** Runs until the signal is aborted. Pods keep running. @throws OperatingError for a problem that a restart won't fix */
export async function runMachine(context: MachineContext): Promise<void> {
  const { state, signal } = context;
  const firstRecord = requireRecord(state);
  refuseIfRunning(state);
  prepareStateDirectory(state);
  markAsOriginal(state);
  noteForwarding();
  const fd = openSync(state.log('supervisor'), 'a', 0o600);
  const logger = createLogger({ component: 'supervisor', level: 'info', fd });
  // All of the machine's processes inherit the score. The runtime gives each container that of its QoS class.
  const reason = setOwnOomScore(daemonOomScore);
  if (reason !== undefined) logger.warn('Flotilla is not shielded from the OOM killer', { reason });
  // The node must start even if this fails, for example on a full disk.
  await startShutdownUnit(state, firstRecord).catch((error: unknown) =>
    context.report(`a reboot may kill the pods without their grace periods: ${errorMessageOf(error)}`),
  );
  try {
    const configProblem = await refreshConfig(context);
    while (!signal.aborted) {
      const record = await followAddress(context);
      if (record) await runAtAddress(record, { ...context, logger, configProblem });
    }
  } finally {
    await endAll([() => removeRunning(state.running), () => closeSync(fd)]);
  }
}

/** Waits until the machine has an address, and records it. @returns undefined if the signal was aborted first */
async function followAddress({ state, clock, signal, report }: MachineContext): Promise<MachineRecord | undefined> {
  const record = requireRecord(state);
  let present = await presentAddress(record);
  if (!present) report(`waiting for an address on ${record.interface}, which had ${record.address}`);
  for (; !present; present = await presentAddress(record)) {
    await sleep(clock, addressCheckMs, signal);
    if (signal.aborted) return undefined;
  }
  if (present.address === record.address) return record;
  report(`this machine's address has changed from ${record.address} to ${present.address}`);
  const moved = { ...record, ...present, initialCluster: resumedCluster({ ...record, ...present }) };
  writeMachineRecord(state, moved);
  return moved;
}

interface SupervisorContext extends MachineContext {
  readonly logger: Logger;
  readonly configProblem: string | undefined;
}

async function runAtAddress(record: MachineRecord, context: SupervisorContext): Promise<void> {
  const { state, clock, env, report, logger, configProblem } = context;
  const spec = { ...(await readMachineSpec(state, record)), configProblem };
  const running = runningRecord({ spec, state, outputs: {} }, state.machine);
  const lastExits = new Map<string, string>();
  let ready = false;
  const publish = (): void => {
    const processes = assembly.processes.map((one) => ({ ...one, lastExit: lastExits.get(one.name) }));
    try {
      writeRunning(state.running, { ...running, ready, processes });
    } catch (error) {
      // A full disk must not stop the machine.
      logger.warn('failed to write running.json', { reason: errorMessageOf(error) });
    }
  };
  const retire = (): void => {
    report('this server was removed from the store, and runs nothing more; `flotilla leave` cleans it');
    // After the event: the process that has ended is about to be restarted.
    queueMicrotask(() => assembly.apply({ ...spec, machines: [] }));
  };
  const onEvent = (event: ProcessEvent): void => {
    if (event.type === 'ended' && isMemberRemoved(state, record)) return retire();
    if (event.type === 'ended') lastExits.set(event.name, event.how);
    publish();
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
  });
  const over = new AbortController();
  try {
    publish();
    const serving = assembly.ready().then(() => {
      ready = true;
      tuneForKubelet();
      publish();
      if (record.role === 'server')
        replaceFile(state.etcdctl, etcdctlEnvironment(running.brainEndpoints.slice(0, 1), running.storeCredential));
      return assembly.failed;
    });
    const signal = AbortSignal.any([context.signal, over.signal]);
    await Promise.race([serving, untilAddressChanges(record, { ...context, signal })]);
  } finally {
    over.abort();
    await assembly.close();
  }
}

/** A member's process has the name of its node. */
export function processTitle({ nodeName }: MachineRecord, name: string): string {
  return name === nodeName ? "the store's member" : `the ${name.replace('-', ' ')}`;
}

/** Also resolves when the signal is aborted. */
async function untilAddressChanges(record: MachineRecord, { clock, signal }: MachineContext): Promise<void> {
  const isUp = (): boolean =>
    networkInterfaces()[record.interface]?.some((one) => one.address === record.address) ?? false;
  while (!signal.aborted) {
    // The first check starts no process.
    const present = isUp() ? record : await presentAddress(record);
    if (present && present.address !== record.address) return;
    await sleep(clock, addressCheckMs, signal);
  }
}
