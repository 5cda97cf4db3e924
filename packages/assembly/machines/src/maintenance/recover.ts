/**
 * `flotilla recover`: a server goes on alone as a new store, with its own data or a snapshot. Until the last two renames
 * the old data is in place and the command can be repeated; without data the member refuses to start.
 */
import { existsSync, renameSync, rmSync } from 'node:fs';
import { dirname } from 'node:path';
import { OperatingError, errorCodeOf, errorMessageOf, syncDirectory } from '@flotilla/base';
import { removeSpareSegments, snapshotStatus } from '@flotilla/brain';
import { type MachineRecord, writeMachineRecord } from '@flotilla/cluster';
import { removeTree } from '@flotilla/linux';
import { createStore, snapshotOfStopped } from '../backup/new-store.ts';
import { snapshotFile } from '../backup/snapshot-files.ts';
import { findServer } from '../clients/clients.ts';
import type { MachineContext } from '../context.ts';
import { throwOnProblems } from '../set-up/preflight.ts';
import { ownMember, resumedCluster } from '../supervisor/read-spec.ts';
import { awaitNode, awaitProcesses } from '../supervisor/readiness.ts';
import { type MachineService, stopMachine } from '../supervisor/service.ts';
import { beginGeneration, ownGeneration } from '../trust/generation.ts';
import { requireMember } from './backup.ts';

export interface RecoverRequest {
  /** A snapshot file to go back to. Default: this server's data. */
  readonly snapshot: string | undefined;
  /** Recovers even a cluster that serves. */
  readonly force: boolean;
}

export interface Recovered {
  /** The last revision that was kept. */
  readonly revision: number;
  /** The directory that has the old data; undefined if there was none. */
  readonly keptIn: string | undefined;
}

type Recovering = MachineContext & { readonly service: MachineService };

/** @throws OperatingError `PREFLIGHT_FAILED` if the cluster serves, `NO_DATA`, `SNAPSHOT_DAMAGED` */
export async function recoverCluster({ snapshot, force }: RecoverRequest, context: Recovering): Promise<Recovered> {
  const { state, clock, service, report } = context;
  const record = requireMember(state);
  throwOnProblems([...service.problems(), ...(force ? [] : await servingProblems(record, context))]);
  if (snapshot !== undefined) await snapshotStatus(snapshot);
  report('stopping Flotilla on this machine; its pods keep running');
  await stopMachine(context);
  const data = state.brain(record.nodeName);
  const file = snapshot ?? (await saveOwnData(data, context));
  const { revision } = await snapshotStatus(file);
  await createStore(file, { directory: `${data}.new`, ...ownMember(record) });
  await beginGeneration(state, clock.wallMs());
  // The supervisor makes a new CA for the store, which the other servers don't have.
  await removeTree(state.storePki);
  rmSync(state.apiServers, { force: true });
  writeMachineRecord(state, { ...record, initialCluster: resumedCluster(record) });
  const keptIn = existsSync(data) ? `${data}.before-${ownGeneration(state)}` : undefined;
  if (keptIn !== undefined) renameSync(data, keptIn);
  renameSync(`${data}.new`, data);
  await syncDirectory(dirname(data));
  if (keptIn !== undefined) removeSpareSegments(keptIn);
  report(`made a new store of revision ${revision}, with this server as its only member`);
  await service.start();
  await awaitProcesses(context);
  await awaitNode(record, context);
  return { revision, keptIn };
}

async function servingProblems(record: MachineRecord, context: MachineContext): Promise<readonly string[]> {
  try {
    const server = await findServer(context, record);
    return [
      `the cluster serves at ${server}, so it has a quorum: use \`flotilla node remove\` for a dead server, or give --force`,
    ];
  } catch (error) {
    if (errorCodeOf(error) !== 'CLUSTER_UNREACHABLE') throw error;
    return [];
  }
}

async function saveOwnData(data: string, { state, clock }: MachineContext): Promise<string> {
  const file = snapshotFile(state.snapshots, clock.wallMs());
  try {
    await snapshotOfStopped(data, file);
    return file;
  } catch (cause) {
    const advice =
      'recover on another server, or with --snapshot and a file of `flotilla snapshot list`. Flotilla is stopped here';
    throw new OperatingError('NO_DATA', `this server's data can't be read (${errorMessageOf(cause)}): ${advice}`, {
      cause,
    });
  }
}
