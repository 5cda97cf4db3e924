/**
 * Implements `flotilla recover`, which restarts one server as a new single-member store, from its own data or from a
 * snapshot. The new data directory replaces the old one by two renames at the end. Until then, the old data stays in
 * place and the command can be repeated. A crash between the renames cannot start an empty store, because a member that
 * has no data refuses to start.
 */
import { existsSync, renameSync, rmSync } from 'node:fs';
import { dirname } from 'node:path';
import { OperatingError, errorMessageOf, syncDirectory, tolerateAsync } from '@flotilla/base';
import { removeSpareSegments, snapshotStatus } from '@flotilla/store-server';
import { type MachineRecord, writeMachineRecord } from '@flotilla/cluster';
import { removeTree } from '@flotilla/linux';
import { createStore, snapshotOfStopped } from '../snapshots/new-store.ts';
import { snapshotFile } from '../snapshots/snapshot-files.ts';
import { findServer } from '../clients/clients.ts';
import { type MachineContext, migrateMachine } from '../context.ts';
import { throwOnProblems } from '../set-up/preflight.ts';
import { ownMember, resumedCluster } from '../supervisor/read-spec.ts';
import { awaitNode, awaitProcesses } from '../supervisor/readiness.ts';
import { type MachineService, stopMachine } from '../supervisor/service.ts';
import { beginGeneration, ownGeneration } from '../trust/generation.ts';
import { requireMember } from './backup.ts';

export interface RecoverRequest {
  /** The snapshot file to recover from. Default: this server's current data is used. */
  readonly snapshot: string | undefined;
  /** If true, recovers even if the cluster is still serving requests. */
  readonly force: boolean;
}

export interface Recovered {
  /** The last revision of the old store that the recovered store contains. */
  readonly revision: number;
  /** The directory in which the member's old data was kept. Undefined if there was no old data. */
  readonly keptIn: string | undefined;
}

type Recovering = MachineContext & { readonly service: MachineService };

/**
 * Replaces the store with a new one that has this server as its only member, and restarts the machine's processes.
 * @throws OperatingError `PREFLIGHT_FAILED` if the cluster is still serving, `NO_DATA` if this server's data cannot be
 *   read, or `SNAPSHOT_DAMAGED` if the snapshot is corrupt
 */
export async function recoverCluster({ snapshot, force }: RecoverRequest, context: Recovering): Promise<Recovered> {
  const { state, clock, service, report } = context;
  await migrateMachine(context);
  const record = requireMember(state);
  throwOnProblems([...service.problems(), ...(force ? [] : await servingProblems(record, context))]);
  if (snapshot !== undefined) await snapshotStatus(snapshot);
  report('stopping Flotilla on this machine; its pods keep running');
  await stopMachine(context);
  const data = state.store(record.nodeName);
  const file = snapshot ?? (await saveOwnData(data, context));
  const { revision } = await snapshotStatus(file);
  await createStore(file, { directory: `${data}.new`, ...ownMember(record) });
  await beginGeneration(state, clock.wallMs());
  // Removing the store's certificates makes the supervisor create a new store CA, which locks out the other servers.
  await removeTree(state.storePki);
  rmSync(state.apiServers, { force: true });
  writeMachineRecord(state, { ...record, initialCluster: resumedCluster(record) });
  const keptIn = existsSync(data) ? `${data}.before-${ownGeneration(state)}` : undefined;
  if (keptIn !== undefined) renameSync(data, keptIn);
  renameSync(`${data}.new`, data);
  await syncDirectory(dirname(data));
  if (keptIn !== undefined) await removeSpareSegments(keptIn);
  report(`made a new store of revision ${revision}, with this server as its only member`);
  await service.start();
  await awaitProcesses(context);
  await awaitNode(record, context);
  return { revision, keptIn };
}

async function servingProblems(record: MachineRecord, context: MachineContext): Promise<readonly string[]> {
  const server = await tolerateAsync(['CLUSTER_UNREACHABLE'], () => findServer(context, record));
  if (server === undefined) return [];
  return [
    `the cluster serves at ${server}, so it has a quorum: use \`flotilla node remove\` for a dead server, or give --force`,
  ];
}

async function saveOwnData(data: string, { state, clock }: MachineContext): Promise<string> {
  const file = snapshotFile(state.snapshots, clock.wallMs());
  try {
    await snapshotOfStopped(data, file);
    return file;
  } catch (cause) {
    const advice =
      'recover on another server, or pass --snapshot with a file from `flotilla snapshot list`. Flotilla is stopped here';
    throw new OperatingError('NO_DATA', `this server's data can't be read (${errorMessageOf(cause)}): ${advice}`, {
      cause,
    });
  }
}
